"""Adaptive poll size, tested on many network profiles so that tuning one can't break another."""

from collections.abc import Callable
from statistics import median
from typing import Final

import pytest
from telegram.error import TimedOut

from bot.telegram.client.api import CutResponseError
from tests.bot.telegram.inbound.receiving.lines import Line, Sent, measure_waits_s


def steady(per_second: int, duration_s: int = 300) -> list[Sent]:
    return [Sent(number / per_second, 600) for number in range(per_second * duration_s)]


def backlog(count: int, size: int) -> list[Sent]:
    return [Sent(7, size)] * count


def silence(duration_s: int, then_s: float) -> Callable[[float], float]:
    """Return a round-trip time function for a connection with an outage after ten seconds."""

    def round_trip_s(now_s: float) -> float:
        if now_s < 10:
            return 0.1
        return 99 if now_s < 10 + duration_s else then_s

    return round_trip_s


_FULL: Final = backlog(100, 42_000)
"""4 MiB, which take 34 s at 1 Mbit/s."""
_LONG: Final = backlog(30, 50_000)
_LONG_RUNS: Final = (backlog(70, 300) + _LONG) * 4
_SHORT_RUNS: Final = (backlog(10, 300) + backlog(10, 50_000)) * 10

_FLAKY_LINES: Final = {
    "half get a 504": (Line(steady(10), failing_share=0.5), 4),
    "half get a 504, few updates": (Line(steady(2), failing_share=0.5), 4),
    "half get a 504, standby": (Line(steady(10), failing_share=0.5, bots=2), 4),
    "half break off": (Line(steady(10), failing_share=0.5, failure=CutResponseError), 20),
    "a fifth time out": (Line(steady(10), failing_share=0.2, failure=TimedOut), 20),
    "slow, and a third fail": (Line(steady(5), round_trip_s=lambda _: 4, failing_share=0.3), 10),
    "15 s of silence, then slow": (Line(steady(10), round_trip_s=silence(15, 3.5)), 7),
    "35 s of silence, then slow": (Line(steady(10), round_trip_s=silence(35, 3.5)), 7),
    "60 s of silence": (Line(steady(10, 80), round_trip_s=silence(60, 0.1)), 25),
}
"""Network profiles, each with its threshold for median latency in seconds."""

_THIN_LINES: Final = {
    "1.8 MB": (Line(backlog(99, 18_000), kbit_per_s=1_000), 25),
    "4 MiB": (Line(_FULL, kbit_per_s=1_000), 45),
    "4 MiB, standby": (Line(_FULL, kbit_per_s=1_000, bots=2), 45),
    "250 kbit/s, standby": (Line(_LONG, kbit_per_s=250, bots=2), 80),
    "long runs of two sizes": (Line(_LONG_RUNS, kbit_per_s=1_000, bots=2), 91),
    "short runs of two sizes": (Line(_SHORT_RUNS, kbit_per_s=1_000, bots=2), 52),
    "4 MiB, buffered": (Line(_FULL, kbit_per_s=1_000, is_buffered=True), 55),
    "4 MiB, buffered, standby": (Line(_FULL, kbit_per_s=1_000, is_buffered=True, bots=2), 55),
    "250 kbit/s, buffered": (Line(_LONG, kbit_per_s=250, is_buffered=True), 110),
    "4 MiB, cut at 500 kB": (Line(_FULL, max_bytes=500_000), 10),
}
"""Network profiles, each with its threshold for maximum latency in seconds."""


@pytest.mark.slow
@pytest.mark.parametrize(("line", "bound_s"), _FLAKY_LINES.values(), ids=_FLAKY_LINES)
def test_median_polling_latency_is_bounded_on_flaky_connection(line: Line, bound_s: int) -> None:
    seeds = range(3 if line.failing_share else 1)
    assert median(median(measure_waits_s(line, seed)) for seed in seeds) <= bound_s


@pytest.mark.parametrize(("line", "bound_s"), _THIN_LINES.values(), ids=_THIN_LINES)
def test_maximum_polling_latency_is_bounded_on_slow_connection(line: Line, bound_s: int) -> None:
    assert max(measure_waits_s(line, seed=0)) <= bound_s
