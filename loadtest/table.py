"""The table with which every load test ends, in the terminal and in ``report.html``."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from loadtest.measurements import OrdinaryGuesses, Phase, format_ms
from loadtest.scenarios import VARIANTS
from loadtest.specs import RunSpec
from loadtest.verdict import Result

HEADINGS: Final = ("Quiet\nrooms p95", "Ordinary\nplayers p95", "Flooders\np95", "Flood\nstored")
_NONE: Final = "-"


class Row(NamedTuple):
    """A run or a baseline, with one cell for each of the ``HEADINGS``."""

    name: str
    cells: Sequence[str]
    outcome: str


def list_rows(results: Sequence[Result]) -> list[Row]:
    """Return a row per run, named by what sets it apart. A single run follows its baseline."""
    if len(results) == 1:
        baseline = format_ms(results[0].measured.latency_ms(Phase.BASELINE, 95))
        before = Row("Without a flood", [baseline, _NONE, _NONE, _NONE], "baseline")
        return [before, _build_row(results[0].spec.title, results[0])]
    traits = [_list_traits(result.spec) for result in results]
    common = set(traits[0]).intersection(*traits)
    rows = []
    for result, own_traits in zip(results, traits, strict=True):
        name = ", ".join(trait for trait in own_traits if trait not in common)
        rows.append(_build_row(name, result))
    return rows


def _list_traits(spec: RunSpec) -> list[str]:
    return [spec.scenario, VARIANTS[spec.variant].title, spec.setup, spec.via, *spec.choices]


def _build_row(name: str, result: Result) -> Row:
    flood = result.measured.flood
    cells = [
        _describe_quiet_rooms(result),
        _describe_ordinary_players(result.measured.ordinary),
        _NONE if flood.p95_ms is None else format_ms(flood.p95_ms),
        _NONE if flood.stored_share is None else f"{flood.stored_share:.0%}",
    ]
    return Row(name or result.spec.title, cells, result.outcome)


def _describe_quiet_rooms(result: Result) -> str:
    measured = result.measured
    text = format_ms(measured.latency_ms(Phase.FLOOD, 95))
    if result.skipped_s:
        later_ms = measured.latency_ms(Phase.FLOOD, 95, result.skipped_s)
        text += f"\n{format_ms(later_ms)} after {result.skipped_s} s"
    if result.spec.counts_from_fetch:
        text += f"\n+ {format_ms(measured.wait_at_telegram_ms(95))} in Telegram"
    return text


def _describe_ordinary_players(ordinary: OrdinaryGuesses | None) -> str:
    if ordinary is None or not ordinary.sent:
        return _NONE
    text = format_ms(ordinary.find_p95_ms())
    lost = ordinary.sent - len(ordinary.scored)
    return f"{text}\n{lost} of {ordinary.sent} lost" if lost else text
