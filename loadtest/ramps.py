"""Compares the runs that differ only in their flood rate."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from loadtest.checks import Status
from loadtest.specs import RunSpec
from loadtest.verdict import Result


class Ramp(NamedTuple):
    """The runs of a ramp, sorted by rate, and the parameters that they share."""

    spec: RunSpec
    results: Sequence[Result]

    @property
    def best(self) -> Result | None:
        """The run with the highest rate that passed."""
        return next((each for each in reversed(self.results) if each.verdict is Status.PASS), None)

    def describe(self) -> str:
        """Name the highest rate that passed, and the outcome of each rate that didn't."""
        text = f"Highest rate that passed: {self.best.spec.pace if self.best else 'none'}"
        others = [each for each in self.results if each.verdict is not Status.PASS]
        if not others:
            return f"{text}. The limit is higher, so raise --rate."
        outcomes = ", ".join(f"{each.verdict} at {each.spec.rate:,}" for each in others)
        return f"{text} ({outcomes})."


def list_ramps(results: Iterable[Result]) -> list[Ramp]:
    results_by_spec = defaultdict(list)
    for result in results:
        if result.spec.is_in_ramp and not result.spec.is_control:
            results_by_spec[result.spec.without_rate()].append(result)
    return [Ramp(*each) for each in results_by_spec.items()]
