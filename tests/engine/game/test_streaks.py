import pytest

from bot.texts.translations import ENGLISH, TRANSLATIONS
from engine.game.streaks import MILESTONES, Streaks, measure_streaks


@pytest.mark.parametrize(
    ("days", "current", "best"),
    [
        ("", 0, 0),
        ("x", 1, 1),
        ("xxx.", 3, 3),  # the last day isn't over
        ("xxx-.", 3, 3),  # a missed day is forgiven, but doesn't count
        ("xxx-xx", 5, 5),
        ("xxx--.", 0, 3),
        ("xxx-xxx-x", 1, 6),  # twice in a week
        ("xxx-xxxxx-x", 1, 8),  # on the first and the last of seven days
        ("xxx-xxxxxx-x", 10, 10),  # once in each of two weeks
        ("xxxxxx-" * 5, 30, 30),  # never on Sundays
        ("xx--xx-xx", 4, 4),  # a new streak may miss a day again
        ("xx---xx-xx", 4, 4),  # also after a longer break
    ],
)
def test_streak_allows_one_missed_day_in_seven(days: str, current: int, best: int) -> None:
    solved = [20_000 + day for day, sign in enumerate(days) if sign == "x"]
    today = 20_000 + len(days) - 1
    assert measure_streaks(solved, today) == Streaks(current, best)


def test_each_streak_milestone_has_a_message() -> None:
    keys = {key for key in TRANSLATIONS[ENGLISH] if key.startswith("digest_milestone_")}
    assert keys == {f"digest_milestone_{days}" for days in MILESTONES}
