"""What a benchmark answers, and the server that most of them need."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from bot.runtime.valkey import EmbeddedValkey


@dataclass(frozen=True, slots=True)
class Figure:
    """A median, and how many times that of what it is ``beside`` it is."""

    what: str
    value: float
    unit: str
    beside: str = ""
    ratio: float | None = None
    aim: str = ""

    def __str__(self) -> str:
        times = "" if self.ratio is None else f"{self.ratio:.2f}x {self.beside}"
        aim = f"[{self.aim}]" if self.aim else ""
        return (
            f"{self.what:58} {round_figure(self.value):>8} {self.unit:8} {times:30} {aim}".rstrip()
        )


def compare(
    what: str, unit: str, runs: Sequence[float], beside: str, others: Sequence[float], **aim: str
) -> Figure:
    """The median of some runs beside that of others."""
    value, other = median(runs), median(others)
    return Figure(what, value, unit, f"{beside} ({round_figure(other)})", value / other, **aim)


def round_figure(value: float) -> str:
    """As many digits as mean something."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.2f}"


@contextmanager
def open_valkey() -> Iterator[str]:
    """The address of a fresh server that writes nothing to disk."""
    with (
        tempfile.TemporaryDirectory(prefix="codemojex-bench-") as home,
        EmbeddedValkey(Path(home), options={"appendonly": "no"}) as server,
    ):
        yield server.url
