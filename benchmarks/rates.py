"""Typed guesses and presses a second, in turns with CODEMOJEX_BASELINE.

These are the first two rows of the comparison, three times, and without the plain bots.
"""

from collections.abc import Iterator
from statistics import median

import uvloop

from benchmarks.comparison.bots import list_versions
from benchmarks.comparison.rows import Plan
from benchmarks.comparison.table import PRESSES, TYPING, measure_alone
from benchmarks.figure import Figure, compare_with_baseline


def measure(*, is_quick: bool) -> Iterator[Figure]:
    versions = list_versions()
    turns = 1 if is_quick else 3
    for row in (TYPING, PRESSES):
        rates: dict[str, list[float]] = {bot.name: [] for bot in versions}
        for bot in versions * turns:
            rate = uvloop.run(measure_alone(bot, row, Plan()))
            rates[bot.name].append(rate)
            yield Figure(f"one run of {bot.name}", rate, "/s")
        yield compare_with_baseline(row.title, "/s", [median(runs) for runs in rates.values()])
