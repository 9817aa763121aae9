"""The comparison says why a cell has no figure. ``make smoke`` runs it with the real bots."""

import sys
import time

import pytest
import uvloop

from benchmarks.comparison.bots import PLAIN_BOTS, Bot
from benchmarks.comparison.rows import SMALLEST_PLAN, summarize_waits
from benchmarks.comparison.table import PRESSES, Comparison, measure_alone
from benchmarks.typing_group import Guess
from bot.errors import ProgramError

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("library", "program", "symptom"),
    [
        ("no_such_library", "", "can't start"),
        ("json", "1 / 0", "crashed"),
        ("json", "import signal; signal.pause()", "no answer"),
    ],
)
def test_bot_that_fails_gets_its_symptom_in_every_row(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    library: str,
    program: str,
    symptom: str,
) -> None:
    if symptom == "no answer":
        monkeypatch.setattr("benchmarks.comparison.bots._MAX_SILENCE_S", 1)
    bot = Bot("broken", [sys.executable, "-c", program], library)
    comparison = Comparison([bot], SMALLEST_PLAN)
    comparison.measure()
    comparison.print_table()
    assert capsys.readouterr().out.count(f"{symptom} |") == 6
    assert bool(comparison.failures) is (symptom != "can't start")


def test_overloaded_generator_gives_no_figure(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("benchmarks.comparison.rows._MAX_CPU_SHARE", 0)
    with pytest.raises(ProgramError, match="load generator"):
        uvloop.run(measure_alone(PLAIN_BOTS[0], PRESSES, SMALLEST_PLAN))


@pytest.mark.parametrize(("unanswered", "text"), [(5, "0.25 s"), (6, "over ")])
def test_unanswered_guesses_make_the_p95_a_lower_bound(unanswered: int, text: str) -> None:
    typed_s = time.monotonic() - 10
    guesses = [Guess("", is_right=False, typed_s=typed_s) for _ in range(100)]
    for guess in guesses[unanswered:]:
        guess.answered_s = typed_s + 0.25
    assert summarize_waits(guesses).text.startswith(text)
