"""Process heartbeats: each process writes a status record to Redis every few seconds.

The record acts as a lease on the node number used for ID generation, and reports the process roles,
recent events and counters. Alerts, metrics, the console and the CLI aggregate these records.
"""

import asyncio
from collections import Counter, deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import Any, Final

from pydantic import TypeAdapter

from engine import ids, redis_keys
from engine.lanes import REDIS_ERRORS, RedisClient, write_even_if_full
from engine.service.core import tasks
from engine.service.core.telemetry.metrics import LatencyHistogram, Metrics, RoomLoad
from engine.service.core.telemetry.traffic import ReportedTraffic
from engine.service.core.timing.clock import QueueClock

BEAT_S: Final = 5
_CRASHED_MS: Final = 3 * BEAT_S * 1_000
_MINUTE_MS: Final = 60_000
_BEATS_PER_MINUTE: Final = 12
_REJECTION_MINUTES: Final = 10

_ReportedLatencies = dict[str, list[tuple[int, int]]]
"""Maps each ``RoomLoad`` to a list of (latency in milliseconds, guess count) pairs."""


class ProcessEvent(StrEnum):
    """Recent activity reported in a heartbeat. The values must stay stable across versions."""

    START = auto()
    POLLING = auto()
    """The process polled Telegram for updates."""
    WEBHOOK = auto()
    """The process is serving the webhook."""
    UNDELIVERED = auto()
    """Telegram can't deliver updates to the webhook."""
    PUBLIC_URL_UP = auto()
    PUBLIC_URL_DOWN = auto()
    """The public URL doesn't respond, although it has worked before."""
    UPDATES = auto()
    """The process polled the update queue."""
    SCORING = auto()
    """The process polled the guess queue."""
    DELIVERY = auto()
    """The process polled the message queue."""
    POSTPONED = auto()
    """The process couldn't store some updates and left them for Telegram to redeliver."""
    FAILED = auto()
    """The process skipped an update because of a bug."""


_EVENT_MINUTES: Final = {ProcessEvent.POSTPONED: 2, ProcessEvent.FAILED: 60}
"""How many minutes these events are reported for. All other events expire after one minute.

The keys are also ``outcome`` labels of the ``codemojex_updates_total`` metric.
"""


@dataclass(slots=True)
class HeartbeatRecord:
    """The status reported by one process. Timestamps use ``QueueClock.now_ms``.

    Attributes:
        roles: ``bot``, ``worker`` or both. Empty for CLI commands and stopped processes.
        events: The expiry time of each recent event.
        scored: The number of guesses scored in the last minute, by room ID.
        traffic: The current update rates of the busiest chats and topics.
        scoring_latency: Scoring latencies from the last minute.
        reply_latency: Reply latencies of typed guesses from the last minute.
        rejections: Counts keyed by minutes since the Unix epoch, then by ``ExceededLimit`` label.
        pending_at_telegram: The pending update count from Telegram. None without a webhook.
        polling_behind_ms: For how long every poll has been full. 0 if the process isn't polling.
        webhook_rejection: The error message if Telegram rejected the webhook.
    """

    roles: list[str]
    written_ms: int = 0
    events: dict[str, int] = field(default_factory=dict)
    scored: dict[str, int] = field(default_factory=dict)
    traffic: ReportedTraffic = field(default_factory=list)
    scoring_latency: _ReportedLatencies = field(default_factory=dict)
    reply_latency: _ReportedLatencies = field(default_factory=dict)
    rejections: dict[str, dict[str, int]] = field(default_factory=dict)
    pending_at_telegram: int | None = None
    polling_behind_ms: int = 0
    webhook_rejection: str | None = None


_RECORD: Final = TypeAdapter(HeartbeatRecord)


class LatencyWindow:
    """A one-minute sliding window over a latency histogram."""

    def __init__(self, histogram: LatencyHistogram) -> None:
        self._histogram = histogram
        self._beats = {load: deque[Counter[int]](maxlen=_BEATS_PER_MINUTE) for load in RoomLoad}

    def advance(self) -> _ReportedLatencies:
        """Move new samples from the histogram into the window, and return the window totals."""
        reported: _ReportedLatencies = {}
        for load, new_latencies in self._histogram.new_latencies.items():
            beats = self._beats[load]
            beats.append(new_latencies.copy())
            new_latencies.clear()
            latencies = sum(beats, Counter[int]())
            reported[load] = list(latencies.items())
        return reported


class Heartbeat:
    """Writes the heartbeat for this process. Set ``list_events`` to report current activity."""

    def __init__(
        self,
        redis: RedisClient,
        clock: QueueClock,
        metrics: Metrics,
        roles: str,
        partitions: int = 1,
    ) -> None:
        self.record = HeartbeatRecord(roles.split())
        self.list_events: Callable[[], list[ProcessEvent]] = list
        self._redis = redis
        self._clock = clock
        self._partitions = partitions
        self._node = 0
        self._metrics = metrics
        self._scored_by_beat: deque[Counter[str]] = deque(maxlen=_BEATS_PER_MINUTE)
        self._scoring_latency = LatencyWindow(metrics.scoring_latency)
        self._reply_latency = LatencyWindow(metrics.reply_latency)
        self._reported_updates: Counter[str] = Counter()

    async def lease_node(self) -> int:
        """Lease a node number for generating IDs. ``write`` renews the lease.

        Numbers are assigned round-robin, so a stalled process's number is not reused soon.

        Raises:
            RuntimeError: If all node numbers are leased.
        """
        if self.record.roles:
            self.record.events[ProcessEvent.START] = self._clock.now_ms() + _MINUTE_MS
        for _ in range(ids.NODES):
            count = await write_even_if_full(self._redis, "INCR", redis_keys.NODE_COUNTER)
            self._node = int(count) % ids.NODES
            if await self.write("NX"):
                return self._node
        raise RuntimeError(
            f"all {ids.NODES} node numbers are in use: stop some processes, or wait a minute"
        )

    async def run(self, stop: asyncio.Event) -> None:
        """Call ``beat`` periodically until ``stop`` is set."""
        await tasks.repeat(self.beat, BEAT_S, stop)
        self.record.roles = []  # the node number stays leased
        with suppress(*REDIS_ERRORS, OSError, RuntimeError):  # the record expires by itself
            async with asyncio.timeout(1):
                await self.write()

    async def beat(self) -> None:
        """Write the record, restore the partition count if it is missing, and sync the clock."""
        await self.write()
        key = redis_keys.PARTITION_COUNT
        await write_even_if_full(self._redis, "SET", key, self._partitions, "NX")
        await self._clock.sync()

    async def read_processes(self) -> Processes:
        """Read and aggregate the records of all processes."""
        return await read_processes(self._redis, self._clock.now_ms())

    async def write(self, *options: str) -> bool:
        """Refresh the record and write it to Redis. Return whether the write took effect.

        ``options`` are passed to the SET command. The TTL is long enough for recent events and
        rejections to remain visible after the process exits.
        """
        now_ms = self._clock.now_ms()
        record = self.record
        record.written_ms = now_ms
        self._add_events(now_ms)
        self._add_scored()
        record.traffic = self._metrics.traffic.advance(now_ms)
        record.scoring_latency = self._scoring_latency.advance()
        record.reply_latency = self._reply_latency.advance()
        self._add_rejections(now_ms)
        is_polling = now_ms < self._metrics.polling_behind_expires_ms
        record.polling_behind_ms = self._metrics.polling_behind_ms if is_polling else 0
        minutes = _REJECTION_MINUTES if record.rejections else 1
        expires_ms = max([now_ms + minutes * _MINUTE_MS, *record.events.values()])
        text = _RECORD.dump_json(record).decode()
        key = redis_keys.heartbeat(self._node)
        ttl_ms = expires_ms - now_ms
        return bool(await write_even_if_full(self._redis, "SET", key, text, "PX", ttl_ms, *options))

    def _add_events(self, now_ms: int) -> None:
        events = self.list_events()
        for outcome in _EVENT_MINUTES:
            count = self._metrics.count_updates(outcome)
            if count > self._reported_updates[outcome]:
                events.append(outcome)
            self._reported_updates[outcome] = count
        for event in events:
            self.record.events[event] = now_ms + _EVENT_MINUTES.get(event, 1) * _MINUTE_MS

    def _add_scored(self) -> None:
        self._scored_by_beat.append(self._metrics.scored_by_room.copy())
        self._metrics.scored_by_room.clear()
        self.record.scored = sum(self._scored_by_beat, Counter[str]())

    def _add_rejections(self, now_ms: int) -> None:
        rejections = _keep_recent(self.record.rejections, now_ms)
        for exceeded, count in self._metrics.new_rejections.items():
            counts = rejections.setdefault(str(now_ms // _MINUTE_MS), Counter())
            counts[exceeded.name.lower()] += count
        self._metrics.new_rejections.clear()
        self.record.rejections = rejections


class LatencyCounts(Counter[int]):
    """A latency distribution that maps milliseconds to guess counts."""

    @property
    def p95_ms(self) -> int:
        """The nearest-rank 95th percentile, or 0 if there are no samples."""
        remaining = self.total() * 95 / 100
        for latency_ms, count in sorted(self.items()):
            remaining -= count
            if remaining <= 0:
                return latency_ms
        return 0


class LatencyByLoad(dict[str, LatencyCounts]):
    """Latency distributions aggregated across processes, keyed by ``RoomLoad``."""

    def __init__(self) -> None:
        super().__init__({load: LatencyCounts() for load in RoomLoad})

    def add(self, reported: _ReportedLatencies) -> None:
        """Merge in the latencies from one heartbeat record."""
        for load, latencies in self.items():
            latencies.update(dict(reported.get(load, [])))


@dataclass(slots=True)
class Processes:
    """Aggregated heartbeats: process counts by role, recent events, counters and latencies."""

    count: int = 0
    roles: Counter[str] = field(default_factory=Counter)
    has_running_bot: bool = False
    """Whether a bot process has a current heartbeat. ``roles`` may still count a crashed one."""
    events: set[str] = field(default_factory=set)
    scored: Counter[str] = field(default_factory=Counter)
    traffic: ReportedTraffic = field(default_factory=list)
    scoring_latency: LatencyByLoad = field(default_factory=LatencyByLoad)
    reply_latency: LatencyByLoad = field(default_factory=LatencyByLoad)
    rejections: Counter[str] = field(default_factory=Counter)
    pending_at_telegram: int | None = None
    polling_behind_ms: int = 0
    webhook_rejection: str | None = None

    def add(self, record: HeartbeatRecord, now_ms: int) -> None:
        """Merge in a heartbeat. If it is over a minute old, use only events and rejections."""
        self.events |= {event for event, until_ms in record.events.items() if until_ms > now_ms}
        for counts in _keep_recent(record.rejections, now_ms).values():
            self.rejections.update(counts)
        if now_ms - record.written_ms > _MINUTE_MS:  # the process has ended
            return
        self.count += bool(record.roles)
        self.roles.update(record.roles)
        self.scored.update(record.scored)
        self.scoring_latency.add(record.scoring_latency)
        self.reply_latency.add(record.reply_latency)
        if record.roles and record.pending_at_telegram is not None:
            self.pending_at_telegram = record.pending_at_telegram
        has_crashed = now_ms - record.written_ms >= _CRASHED_MS
        if not has_crashed:
            self.traffic += record.traffic
        if "bot" in record.roles and not has_crashed:
            self.has_running_bot = True
            self.polling_behind_ms = max(self.polling_behind_ms, record.polling_behind_ms)
        if record.roles and record.webhook_rejection is not None:
            self.webhook_rejection = record.webhook_rejection


def _keep_recent(by_minute: dict[str, dict[str, int]], now_ms: int) -> dict[str, dict[str, int]]:
    expired = now_ms // _MINUTE_MS - _REJECTION_MINUTES
    return {minute: counts for minute, counts in by_minute.items() if int(minute) > expired}


async def read_records(redis: RedisClient) -> list[HeartbeatRecord]:
    """Read the heartbeat records of all processes, including recently stopped ones."""
    texts: Any = await redis.mget([redis_keys.heartbeat(node) for node in range(ids.NODES)])
    return [_RECORD.validate_json(text) for text in texts if text is not None]


async def read_processes(redis: RedisClient, now_ms: int | None = None) -> Processes:
    """Aggregate all heartbeat records. ``now_ms`` defaults to the Redis server time."""
    if now_ms is None:
        now_s, _ = await redis.time()
        now_ms = now_s * 1_000
    processes = Processes()
    for record in await read_records(redis):
        processes.add(record, now_ms)
    return processes
