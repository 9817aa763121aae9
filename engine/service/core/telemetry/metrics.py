"""Per-process Prometheus metrics. Queue and room metrics are in ``bot.monitoring.metrics``."""

import collections
import math
from enum import Enum, StrEnum, auto
from functools import partial
from typing import Final, NamedTuple, get_args

import prometheus_client as prometheus

from engine.game.messages import GuessOutcome
from engine.game.model import Room
from engine.service.core.telemetry.traffic import TrafficMeter

_GUESSES: Final = (1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000)
_SECONDS: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300)
_GUESS_SECONDS: Final = sorted([*_SECONDS, 90, 120, 180, 240])
"""Histogram buckets for scoring and reply latency, which can reach minutes in a flooded room."""
_MAX_PLANS: Final = 20
"""How many plans get their own label in a process. Later ones share ``_OTHER_PLANS``."""
_OTHER_PLANS: Final = "_other"  # not a valid plan name
_NO_PLAN: Final = "none"


class RoomLoad(StrEnum):
    """Latency label that indicates whether the room had a backlog while a guess was processed."""

    QUIET = auto()
    BACKLOGGED = auto()


class ExceededLimit(Enum):
    """The limits that cause requests to be rejected or dropped. See docs/isolation.md.

    The lowercase name is the metric label, and the value is the description shown in the console.
    """

    DELETION_RATE = "Account deletions rejected because an earlier one was still in progress"
    BAD_CREDENTIALS = "HTTP requests without a valid token, link or secret"
    CONSOLE_RATE = "Console requests over the per-link rate limit"
    MEMBER_LOOKUPS = "Membership lookups over their rate limit"
    ROOM_FULL = "Guesses rejected because the room or player queue was full"
    ADMIN_COMMANDS = "Admin commands dropped because the chat and their sender sent too many"
    COMMANDS = "Commands dropped because the chat and their sender sent too many"
    REJECTED_GUESSES = "Rejected guesses dropped because the chat and their sender sent too many"
    STREAMS = "Event streams over the connection limit per user or console link"
    INBOX_FULL = "Updates dropped because the chat or sender queue was full"
    SHED_TEXTS = "Text messages dropped from a flooding chat because polling fell behind"
    SHED_PRESSES = "Button presses dropped from a flooding chat because polling fell behind"
    MINIAPP_RATE = "Mini App requests over the per-user rate limit"
    MINIAPP_OVERLOAD = "Mini App guesses rejected because too many were pending"
    OUTBOX_FULL = "Commands rejected because the chat outbox was full"
    UNSENT_ANSWERS = "Old replies dropped because the chat had too many unsent messages"
    OPEN_ROUNDS = "New rounds rejected because the chat had too many open rounds"
    TOASTS = "Toasts dropped because the callback query had expired"
    BLOCKED = "Updates dropped because an operator has blocked their group"
    REDIS_FULL = "Queued updates dropped because Redis was out of memory"


class LatencySample(NamedTuple):
    """When a guess was received, and when it was scored or replied to, in queue time."""

    room: Room
    received_ms: int
    ended_ms: int
    is_reply: bool


class LatencyHistogram:
    """Latency histogram for quiet and backlogged rooms, used by Prometheus and the console."""

    def __init__(self, seconds: prometheus.Histogram) -> None:
        self._seconds = {load: seconds.labels(load) for load in RoomLoad}
        self.new_latencies = {load: collections.Counter[int]() for load in RoomLoad}
        """Samples since the last heartbeat, keyed by latency (ms, two significant digits)."""

    def record(self, load: RoomLoad, latency_ms: int) -> None:
        """Record one latency sample. Negative values are treated as 0."""
        latency_ms = max(0, latency_ms)  # allow for clock skew between processes
        self._seconds[load].observe(latency_ms / 1000)
        rounded_ms = round(latency_ms, 2 - len(str(latency_ms)))
        self.new_latencies[load][rounded_ms] += 1


class Metrics:
    """Prometheus metrics for this process, plus counters to report in the next heartbeat."""

    def __init__(self) -> None:
        prometheus.disable_created_metrics()  # type: ignore[no-untyped-call] # omit the *_created series
        self.registry = prometheus.CollectorRegistry()
        prometheus.ProcessCollector(registry=self.registry)  # memory and CPU time, Linux only
        self.scored_by_room: collections.Counter[str] = collections.Counter()
        """Guesses scored since the last heartbeat, by room ID."""
        self.unlabelled: list[LatencySample] = []
        """The samples that ``timing.record_latencies`` has yet to put into the histograms."""
        self.traffic = TrafficMeter()
        self.new_rejections: collections.Counter[ExceededLimit] = collections.Counter()
        """Rejections since the last heartbeat."""
        self.polling_behind_ms = 0
        """For how long every poll has been full."""
        self.polling_behind_expires_ms = math.inf
        """When to stop reporting ``polling_behind_ms``, because this process no longer polls."""
        counter = partial(prometheus.Counter, namespace="codemojex", registry=self.registry)
        histogram = partial(prometheus.Histogram, namespace="codemojex", registry=self.registry)
        self.updates = counter("updates", "Updates received from Telegram.", ["outcome"])
        self.rejection_reasons = counter("refusals", "Rejected guesses and commands.", ["reason"])
        self._rejections = counter("rejections", "Requests that exceeded a limit.", ["bound"])
        self._guesses = counter("guesses", "Scored guesses.", ["outcome", "plan"])
        self._labelled_plans: set[str] = set()
        by_load = partial(histogram, labelnames=["rooms"], buckets=_GUESS_SECONDS)
        self.scoring_latency = LatencyHistogram(
            by_load("guess_seconds", "Time from receiving a guess to saving its score.")
        )
        self.reply_latency = LatencyHistogram(
            by_load("answer_seconds", "Time from receiving a typed guess to delivering the reply.")
        )
        self.round_guesses = histogram(
            "round_guesses", "Guesses per finished round.", ["size", "reason"], buckets=_GUESSES
        )
        self.messages = counter("messages", "Outbox message delivery attempts.", ["outcome"])
        self.calls = counter("telegram_calls", "Calls to the Bot API.", ["method", "outcome"])
        self.call_seconds = histogram(
            "telegram_call_seconds", "Latency of successful sends and edits.", buckets=_SECONDS
        )
        self._create_series()

    def _create_series(self) -> None:
        """Start counters at 0, because ``rate()`` misses the first increase of a new series."""
        for exceeded in ExceededLimit:
            self._rejections.labels(exceeded.name.lower())
        for outcome in get_args(GuessOutcome):
            self._guesses.labels(outcome, _NO_PLAN)
        for outcome in ("postponed", "failed"):
            self.updates.labels(outcome)
        self.calls.labels("sendMessage", "ok")

    def count_updates(self, outcome: str) -> int:
        """Return how many updates have had this outcome since the process started."""
        (counter,) = self.updates.labels(outcome).collect()
        return int(counter.samples[0].value)

    def count_guess(self, outcome: GuessOutcome, plan: str | None) -> None:
        """Count a scored guess under the plan of its room. None means that the room has no plan."""
        self._guesses.labels(outcome, self._assign_plan_label(plan)).inc()

    def _assign_plan_label(self, plan: str | None) -> str:
        if plan is None:
            return _NO_PLAN
        if len(self._labelled_plans) < _MAX_PLANS:
            self._labelled_plans.add(plan)
        return plan if plan in self._labelled_plans else _OTHER_PLANS

    def count_rejection(self, exceeded: ExceededLimit, count: int = 1) -> None:
        """Count requests that were rejected or dropped because of a limit. Does no I/O."""
        self._rejections.labels(exceeded.name.lower()).inc(count)
        self.new_rejections[exceeded] += count
