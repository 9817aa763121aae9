"""Plots the flood sweep for the README."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from matplotlib.figure import Figure

from benchmarks.comparison.scenarios import FloodResult

_COLORS: Final = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#000000")
"""From a colorblind-safe palette: https://jfly.uni-koeln.de/color/"""
_MARKERS: Final = "osDv^"
_LINE_STYLES: Final = ("-", "--", ":", "-.", "-")


def plot_sweep(sweeps: Mapping[str, Sequence[FloodResult]], title: str, path: Path) -> None:
    """Plot the latency and the stored share against the flood rate, with one line per bot."""
    figure = Figure(figsize=(9, 5.2), layout="constrained")
    figure.suptitle(title, x=0.01, ha="left", size=12)
    top, bottom = figure.subplots(2, sharex=True, height_ratios=[7, 3])
    for index, (name, results) in enumerate(sweeps.items()):
        style = {"color": _COLORS[index], "marker": _MARKERS[index], "ls": _LINE_STYLES[index]}
        rates = [each.rate for each in results]
        top.plot(rates, [each.p95.value_s for each in results], label=name, **style)
        floods = [each for each in results if each.stored_share is not None]
        bottom.plot([each.rate for each in floods], [each.stored_share for each in floods], **style)
        for each in results:
            if each.p95.is_lower_bound:
                top.plot(each.rate, each.p95.value_s, mfc="white", **style)
    top.set(yscale="log", ylabel="Quiet-room p95 latency")
    top.yaxis.set_major_formatter("{x:g} s")
    top.legend(frameon=False, title="Hollow markers are lower bounds", alignment="left")
    bottom.set(ylim=(0, 1.1), xlabel="Flood rate (guesses/s)", ylabel="Share of the\nflood stored")
    bottom.yaxis.set_major_formatter("{x:.0%}")
    for axes in (top, bottom):
        axes.spines[["top", "right"]].set_visible(False)
        axes.grid(alpha=0.3)
    path.parent.mkdir(exist_ok=True)
    figure.savefig(path, dpi=150)
