"""Decides which runs are repeated, and which of their results count."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from loadtest.options import Plan
from loadtest.verdict import CATCHES_UP, Result, Status, find_control

_PAIR_COUNT: Final = 3
_INCONCLUSIVE: Final = "That run was inconclusive, so it is repeated once."
_SLOW_CLEARING: Final = "The backlog missed its bound, so the median of three comparisons counts."


class Run(NamedTuple):
    plan: Plan
    reason_to_repeat: str = ""


@dataclass(frozen=True, slots=True)
class _Pair:
    """A run of the scenario ``backlog``, and its control."""

    fifo: Result
    lanes: Result

    @property
    def clearing_ratio(self) -> float:
        lanes_s = self.lanes.measured.cleared_s
        fifo_s = self.fifo.measured.cleared_s
        if lanes_s is None or not fifo_s:
            return float("inf")
        return lanes_s / fifo_s

    @property
    def is_otherwise_sound(self) -> bool:
        """Whether everything but the time to clear the backlog has passed."""
        if self.fifo.verdict is not Status.PASS or self.lanes.measured.flood.refused:
            return False
        return all(check.name == CATCHES_UP for check in self.lanes.list_causes())


def schedule_runs(plans: Iterable[Plan], results: list[Result]) -> Iterator[Run]:
    """Yield each run. The caller appends its result, and only one result of each plan is kept."""
    for plan in plans:
        yield from _repeat_if_inconclusive(Run(plan), results)
        fifo = find_control(plan, "fifo", results)
        if fifo is None or results[-1].verdict is not Status.FAIL:
            continue
        pair = _Pair(fifo, results[-1])
        if pair.is_otherwise_sound:
            yield from _keep_median(pair, results)


def _repeat_if_inconclusive(run: Run, results: list[Result]) -> Iterator[Run]:
    yield run
    if results[-1].is_worth_repeating:
        results.pop()
        yield Run(run.plan, _INCONCLUSIVE)


def _keep_median(first: _Pair, results: list[Result]) -> Iterator[Run]:
    """Alternate the control and the lanes. Any other failure, such as a lost guess, is final.

    The flood goes on while its backlog is cleared. So if the machine runs at half speed for a
    moment, clearing can take many times as long.
    """
    fifo_index = results.index(first.fifo)
    pairs = [first]
    while len(pairs) < _PAIR_COUNT:
        results.pop()
        yield from _repeat_if_inconclusive(Run(first.fifo.plan, _SLOW_CLEARING), results)
        results[fifo_index] = results.pop()
        yield from _repeat_if_inconclusive(Run(first.lanes.plan), results)
        pairs.append(_Pair(results[fifo_index], results[-1]))
        if not pairs[-1].is_otherwise_sound:
            return
    pairs.sort(key=lambda pair: pair.clearing_ratio)
    median = pairs[_PAIR_COUNT // 2]
    results[fifo_index] = median.fifo
    results[-1] = median.lanes
