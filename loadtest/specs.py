"""The specification of one run, and how reports describe it."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final

from engine.service.core.limits import SCORING_BATCH
from loadtest.scenarios import (
    MUST_READ_RATE,
    SCENARIOS,
    VARIANTS,
    Scenario,
    ScenarioName,
    Setup,
    VariantName,
    Via,
)

DEFAULT_WORKERS: Final = 3
SETUPS: Final[dict[Setup, str]] = {
    "up": "one process on SQLite",
    "workers": "a bot and {workers} on PostgreSQL",
    "staging": "your own installation",
}
_QUIET_INTERVAL_S: Final = 6
"""A group gets 18 answers a minute. Much faster guesses would measure that rate limit."""
_MAX_QUIET_RATE: Final = 10
"""Guesses per second of all quiet rooms together. It is low, to leave CPU time for the flood."""
_OVERHEAD_S: Final = 25
"""Roughly how long a run takes to start, settle and stop on two cores."""


@dataclass(frozen=True, slots=True)
class RunSpec:
    """The specification of one run.

    Attributes:
        rate: updates, requests or the crowd's guesses per second, of all flooding rooms
            together. 0 means all at once.
        rooms: the quiet rooms.
        players: in each flooding room.
        workers: None keeps the set-up's default.
        ceiling: the effective ceiling. None keeps the product's default.
        is_control: the run is only there for comparison, so its variant's fault is no failure.
    """

    scenario: ScenarioName
    setup: Setup
    via: Via
    variant: VariantName
    rate: int
    duration_s: int
    rooms: int
    flooding_rooms: int
    players: int
    workers: int | None
    ceiling: int | None
    round_trip_ms: int
    is_control: bool = False

    def to_control(self, variant: VariantName) -> "RunSpec":
        """Controls have no ceiling, so runs that differ only in their ceiling share them."""
        return replace(self, variant=variant, ceiling=None, is_control=True)

    @property
    def flood(self) -> Scenario:
        return SCENARIOS[self.scenario]

    @property
    def worker_count(self) -> int:
        """The worker processes that the test starts."""
        if self.setup != "workers":
            return 0
        return self.workers or DEFAULT_WORKERS

    @property
    def choices(self) -> list[str]:
        """The run's values of ``--workers`` and ``--ceiling``, in words."""
        choices = []
        if self.workers is not None:
            choices.append(_describe_workers(self.workers))
        if self.ceiling is not None:
            choices.append(f"ceiling {self.ceiling}")
        return choices

    @property
    def labels(self) -> list[str]:
        """The labels that distinguish runs of the same scenario and variant in titles and plots."""
        return ["control run", *self.choices] if self.is_control else self.choices

    @property
    def has_lowered_ceiling(self) -> bool:
        return self.ceiling is not None and self.ceiling < SCORING_BATCH

    @property
    def name(self) -> str:
        """The name of the run's folder."""
        name = f"{self.scenario}-{self.setup}-{self.via}"
        if self.variant != "fair":
            name += f"-{self.variant}"
        name = "-".join([name, *self.choices]).replace(" ", "-")
        return f"{name}-control" if self.is_control else name

    @property
    def story(self) -> str:
        story = self.flood.story
        return story[0].upper() + story[1:]

    @property
    def title(self) -> str:
        title = self.story
        if self.scenario == "backlog" or self.variant != "fair":
            variant = VARIANTS[self.variant].title
            title += f": {variant[0].lower()}{variant[1:]}"
        if self.labels:
            title += f" ({', '.join(self.labels)})"
        return title

    @property
    def full_title(self) -> str:
        """The title plus the setup and update mode, which makes it unique within a report."""
        return f"{self.title}; {self.installation}"

    @property
    def pace(self) -> str:
        pace = f"{self.rate:,} a second" if self.rate else "all at once"
        if self.scenario == "crowd":
            return f"{self.players:,} people, {pace}"
        if self.flooding_rooms > 1:
            return f"{pace} in {self.flooding_rooms} rooms"
        return pace

    @property
    def installation(self) -> str:
        setup = SETUPS[self.setup].format(workers=_describe_workers(self.worker_count))
        text = f"{setup}, by {self.via}"
        if self.round_trip_ms:
            text += f", {self.round_trip_ms:,} ms to Telegram and back"
        return text

    @property
    def description(self) -> str:
        return f"{self.pace}, beside {self.rooms} quiet rooms; {self.installation}"

    @property
    def slowdown_note(self) -> str:
        """How the test slows the product down, or an empty text."""
        if not self.flood.store_ms:
            return ""
        return (
            "Scoring is paused to build the backlog, and the database is slowed to "
            f"{self.flood.store_ms} ms a guess."
        )

    @property
    def may_shed(self) -> bool:
        """Whether the flood is so fast that the bot may drop a part of it unread."""
        return not self.flood.is_honest and self.via == "polling" and self.rate > MUST_READ_RATE

    @property
    def counts_from_fetch(self) -> bool:
        """Whether a quiet guess is timed from when the bot has fetched it.

        Polls return updates in order, so no bot can fetch a guess before the burst ahead of it.
        """
        return self.scenario == "burst" and self.via == "polling"

    @property
    def alone_s(self) -> float:
        return min(max(self.duration_s / 2, 10), 60)

    @property
    def quiet_interval_s(self) -> float:
        return max(_QUIET_INTERVAL_S, self.rooms / _MAX_QUIET_RATE)

    @property
    def expected_s(self) -> float:
        """Roughly how long the run takes. A backlog that clears slowly extends it."""
        return self.quiet_interval_s + self.alone_s + self.duration_s + _OVERHEAD_S


def describe_duration(specs: Iterable[RunSpec]) -> str:
    """Say how long the runs take together, rounded up to minutes."""
    minutes = math.ceil(sum(spec.expected_s for spec in specs) / 60)
    return "about a minute" if minutes == 1 else f"about {minutes} minutes"


def _describe_workers(count: int) -> str:
    return "1 worker" if count == 1 else f"{count} workers"
