"""Benchmark results, and a Valkey server for benchmarks."""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from bot.runtime.valkey import EmbeddedValkey


@dataclass(frozen=True, slots=True)
class Figure:
    """A measured value, optionally with its ratio to the result named in ``reference``.

    ``aim`` is the target for the value.
    """

    what: str
    value: float
    unit: str
    reference: str = ""
    ratio: float | None = None
    aim: str = ""

    def __str__(self) -> str:
        times = "" if self.ratio is None else f"{self.ratio:.2f}x {self.reference}"
        aim = f"(guarantee: {self.aim})" if self.aim else ""
        notes = f"{times} {aim}".strip()
        return f"{self.what:68} {round_figure(self.value):>8} {self.unit:8} {notes}".rstrip()


def compare(
    what: str, unit: str, runs: Sequence[float], reference: str, others: Sequence[float], **aim: str
) -> Figure:
    """Compare the medians of two sets of runs."""
    value, other = median(runs), median(others)
    return Figure(what, value, unit, f"{reference} ({round_figure(other)})", value / other, **aim)


def compare_with_baseline(what: str, unit: str, values: Sequence[float], aim: str = "") -> Figure:
    """Build a result from the value for this checkout, optionally followed by the baseline."""
    ours, *baseline = values
    if not any(baseline):
        return Figure(what, ours, unit, aim=aim)
    return compare(what, unit, [ours], "the baseline", baseline, aim=aim)


def round_figure(value: float) -> str:
    """Format a value with two decimal places, or with none if it is 100 or more."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.2f}"


@contextmanager
def open_valkey() -> Iterator[str]:
    """Start a server without persistence and yield its URL."""
    with (
        tempfile.TemporaryDirectory(prefix="codemojex-bench-") as home,
        EmbeddedValkey(Path(home), options={"appendonly": "no"}) as server,
    ):
        yield server.url
