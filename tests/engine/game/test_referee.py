"""Who wins a round, and which guesses count. The code is ``abcd``."""

from copy import replace

from engine.game.model import Round
from engine.game.referee import Referee, Verdict
from tests.support.samples import ROUND

SHORT_DAILY = replace(ROUND, day=1, size=replace(ROUND.size, max_guesses=2))


def judge(round_: Round, rows: str, received_ms: int = 0) -> list[Verdict]:
    keys = dict(zip("abcdefgh", round_.keyboard, strict=True))
    referee = Referee(round_)
    return [referee.judge(tuple(keys[key] for key in row), received_ms) for row in rows.split()]


def test_only_the_first_correct_guess_ends_the_round() -> None:
    first, second = judge(ROUND, "abcd abcd")
    assert (first.outcome, first.ends_round) == ("right", True)
    assert (second.outcome, second.ends_round) == ("late", False)


def test_zero_score_tie_duplicate_or_repeated_emoji_never_becomes_best_guess() -> None:
    outcomes = [each.outcome for each in judge(ROUND, "efgh aefg aegh aefg abcc")]
    assert outcomes == ["scored", "best", "scored", "again", "scored"]


def test_guess_counts_up_to_the_deadline() -> None:
    round_ = replace(ROUND, deadline_ms=1_000)
    assert judge(round_, "abcd", received_ms=1_000)[0].outcome == "right"
    assert judge(round_, "abcd", received_ms=1_001)[0].outcome == "late"


def test_daily_puzzle_ignores_duplicate_guesses_and_guesses_over_the_limit() -> None:
    _, repeat, last, surplus = judge(SHORT_DAILY, "aefg aefg abef abcd")
    assert repeat.outcome == "duplicate"
    assert last.ends_round
    assert (surplus.outcome, surplus.points, surplus.marks) == ("uncounted", 0, ())


def test_best_guess_gets_hints_after_third_miss() -> None:
    verdicts = judge(ROUND, "abef aefg aegh aefh")
    assert [each.gives_marks for each in verdicts] == [False, False, False, True]
