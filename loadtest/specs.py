"""The specification of one run, and how reports describe it."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final

from engine.service.core.queues.limits import DEFAULT_CEILING
from loadtest.scenarios import (
    BACKLOG,
    MIN_SAMPLES,
    MUST_READ_RATE,
    PLAYER_CAP,
    SCENARIOS,
    UPDATES_PER_POLL,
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
    "workers": "one bot process and {workers} on PostgreSQL",
    "staging": "an existing installation",
}
_QUIET_INTERVAL_S: Final = 6
"""Seconds between guesses in a quiet room, well within the limit of 18 messages/min per group."""
_MAX_QUIET_RATE: Final = 10
"""The maximum total guesses/s from quiet rooms. It is kept low to leave CPU time for the flood."""
_SPARE_SAMPLES: Final = 5
"""Quiet guesses near the start or end of a phase may count towards another phase."""
_THROTTLED_BATCHES_PER_S: Final = 8
"""A throttled room waits 50 ms after each batch, and up to 50 ms for an idle process."""
_CONTROL_BASELINE_S: Final = 2
_OVERHEAD_S: Final = 20
"""The approximate startup and shutdown time of a run on two cores."""


@dataclass(frozen=True, slots=True)
class RunSpec:
    """The parameters of one load test run.

    Attributes:
        rate: Updates, requests or (for ``crowd``) guesses per second, across all flooding
            rooms. 0 sends everything in a single burst.
        rooms: The number of quiet rooms.
        players: The number of players in each flooding room.
        workers: The number of worker processes, or None for the default.
        ceiling: The effective room ceiling, or None for the default.
        max_p95_ms: The tester's limit on quiet-room p95 latency, or None to apply ours.
        is_rate_chosen: Whether the tester gave ``--rate``.
        is_in_ramp: Whether other runs differ from this one in their rate.
        is_control: Whether this is a control run, which is exempt from the latency limits.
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
    max_p95_ms: int | None = None
    is_rate_chosen: bool = False
    is_in_ramp: bool = False
    is_control: bool = False

    def to_control(self, variant: VariantName) -> RunSpec:
        """Return the control run for this spec. Runs that differ only in ceiling share one."""
        return replace(self, variant=variant, ceiling=None, is_control=True)

    def without_rate(self) -> RunSpec:
        """Return what the runs of a ramp have in common. Their duration depends on the rate."""
        return replace(self, rate=0, duration_s=0, is_rate_chosen=False, is_in_ramp=False)

    @property
    def flood(self) -> Scenario:
        return SCENARIOS[self.scenario]

    @property
    def total_players(self) -> int:
        return self.players * self.flooding_rooms

    @property
    def worker_count(self) -> int:
        """The number of worker processes to start."""
        if self.setup != "workers":
            return 0
        return self.workers or DEFAULT_WORKERS

    @property
    def choices(self) -> list[str]:
        """Display labels for the ``--workers`` and ``--ceiling`` values, and the rate in a ramp."""
        choices = []
        if self.workers is not None:
            choices.append(_describe_workers(self.workers))
        if self.ceiling is not None:
            choices.append(f"ceiling {self.ceiling}")
        if self.is_in_ramp:
            choices.append(f"rate {self.rate}")
        return choices

    @property
    def has_lowered_ceiling(self) -> bool:
        return self.ceiling is not None and self.ceiling < DEFAULT_CEILING

    @property
    def throttled_rate(self) -> float:
        """The guesses/s that the flooding rooms can count on, if a lowered ceiling limits them."""
        if self.ceiling is None or not self.has_lowered_ceiling:
            return math.inf
        return self.ceiling * _THROTTLED_BATCHES_PER_S * self.flooding_rooms

    @property
    def name(self) -> str:
        """The name of the output directory for this run."""
        name = f"{self.scenario}-{self.setup}-{self.via}"
        if self.variant != "fair":
            name += f"-{self.variant}"
        name = "-".join([name, *self.choices]).replace(" ", "-")
        if self.is_rate_chosen and not self.is_in_ramp:
            name += f"-rate-{self.rate}"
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
        labels = ["control run", *self.choices] if self.is_control else self.choices
        return f"{title} ({', '.join(labels)})" if labels else title

    @property
    def full_title(self) -> str:
        """The title plus the setup and update mode, which makes it unique within a report."""
        return f"{self.title}; {self.installation}"

    @property
    def pace(self) -> str:
        unit = "guesses" if self.scenario == "crowd" else self.flood.sends
        pace = f"{self.rate:,} {unit}/s" if self.rate else "single burst"
        if self.scenario == "crowd":
            return f"{self.players:,} players, {pace}"
        if self.flooding_rooms > 1:
            return f"{pace} across {self.flooding_rooms} rooms"
        return pace

    @property
    def installation(self) -> str:
        setup = SETUPS[self.setup].format(workers=_describe_workers(self.worker_count))
        network = "no network delay"
        if self.round_trip_ms:
            network = f"{self.round_trip_ms:,} ms round trip"
        return f"{setup}, {self.via} mode, {network} to Telegram"

    @property
    def description(self) -> str:
        return f"Load: {self.pace}, plus {self.rooms} quiet rooms. Setup: {self.installation}."

    @property
    def slowdown_note(self) -> str:
        """A note on how the test artificially slows the bot, or an empty string if it doesn't."""
        if self.flood.cpu_ms:
            return f"Scoring is slowed by {self.flood.cpu_ms} ms of CPU time per guess."
        if not self.flood.store_ms:
            return ""
        return (
            "Scoring is paused to build the backlog, and the database is slowed to "
            f"{self.flood.store_ms} ms per guess."
        )

    @property
    def may_shed(self) -> bool:
        """Whether the bot is allowed to shed load in this run."""
        return not self.flood.is_legitimate and self.via == "polling" and self.rate > MUST_READ_RATE

    @property
    def counts_from_fetch(self) -> bool:
        """Whether quiet-room latency is measured from the moment the bot fetches the update.

        ``getUpdates`` returns updates in order, so no bot can fetch a guess before the burst that
        precedes it. In ``slow-cpu``, the wait for the next poll would hide the time in the bot.
        """
        if self.max_p95_ms is not None:  # that limit is about what players see
            return False
        return self.via == "polling" and (self.scenario == "burst" or self.flood.cpu_ms > 0)

    @property
    def baseline_s(self) -> float:
        if self.scenario == "backlog":  # no limit derives from its baseline
            return _CONTROL_BASELINE_S if self.is_control else self.sampling_s
        return max(min(self.duration_s / 2, 60), 10, self.sampling_s)

    @property
    def quiet_interval_s(self) -> float:
        return max(_QUIET_INTERVAL_S, self.rooms / _MAX_QUIET_RATE)

    @property
    def quiet_rate(self) -> float:
        """The guesses per second from all quiet rooms together."""
        return self.rooms / self.quiet_interval_s

    @property
    def sampling_s(self) -> int:
        """The seconds that the quiet rooms need to send enough guesses for a latency percentile."""
        sending_s = (MIN_SAMPLES + _SPARE_SAMPLES) * self.quiet_interval_s / self.rooms
        return math.ceil(sending_s + self.allow_for_network_ms() / 1000)

    def allow_for_network_ms(self, updates: int = 1) -> int:
        """Return the network allowance: one round trip per poll, plus the poll in progress."""
        polls = math.ceil(updates / UPDATES_PER_POLL)
        return (polls + 1) * self.round_trip_ms

    @property
    def expected_s(self) -> float:
        """The estimated run time in seconds. The run takes longer if a backlog clears slowly."""
        phases_s = self.quiet_interval_s + self.baseline_s + self.duration_s
        return phases_s + self._draining_s + _OVERHEAD_S

    @property
    def _draining_s(self) -> float:
        """The estimated time that throttled rooms need after the flood to score their guesses."""
        if self.flood.sends != "guesses":
            return 0
        queued = self.rate * self.duration_s
        if self.scenario == "backlog":
            queued += BACKLOG
        queued = min(queued, self.total_players * PLAYER_CAP)
        return max(queued / self.throttled_rate - self.duration_s, 0)


def describe_duration(specs: Iterable[RunSpec]) -> str:
    """Format the estimated total run time, rounded up to whole minutes."""
    minutes = math.ceil(sum(spec.expected_s for spec in specs) / 60)
    return "about a minute" if minutes == 1 else f"about {minutes} minutes"


def _describe_workers(count: int) -> str:
    return "1 worker" if count == 1 else f"{count} workers"
