"""Runs the real poller on a modelled connection to Telegram, in virtual time."""

import asyncio
import math
import random
import selectors
from bisect import bisect
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, Final, NamedTuple
from unittest.mock import AsyncMock, patch

from telegram.error import NetworkError, TimedOut

from bot.telegram.client.api import CutResponseError, Json, NoResponseError
from bot.telegram.inbound.receiving.polling import Poller
from bot.telegram.inbound.receiving.polling_lock import LOCK_S
from bot.telegram.inbound.routing.blocklist import Blocklist
from engine.service.core.capacity import Capacity
from engine.service.core.telemetry.metrics import Metrics
from engine.service.workers.timers import build_watermark

_MAX_S: Final = 900
_CALL_TIMEOUT_S: Final = 10


class Sent(NamedTuple):
    """An update that reaches Telegram."""

    at_s: float
    size: int


@dataclass(frozen=True, slots=True)
class Line:
    """A connection to Telegram.

    Attributes:
        round_trip_s: how long a call takes, by the time at which it starts.
        failing_share: the share of calls that fail with ``failure``, in the first five minutes.
        failure: ``TimedOut`` takes the call's whole timeout, and the others one round trip.
        is_buffered: whether a proxy holds back each response until it has all of it.
        max_bytes: a proxy cuts longer responses.
    """

    updates: Sequence[Sent]
    kbit_per_s: int = 100_000
    round_trip_s: Callable[[float], float] = lambda _: 0.1
    failing_share: float = 0
    failure: type[NetworkError] = NoResponseError
    is_buffered: bool = False
    max_bytes: float = math.inf
    bots: int = 1


class _Clock(selectors.SelectSelector):
    """Skips each wait of the event loop."""

    now_s = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        self.now_s += timeout or 0
        return []


class _Telegram:
    """Answers the calls of ``telegram.Bot`` that a poller makes."""

    username = "bot"

    def __init__(self, line: Line, clock: _Clock, seed: int) -> None:
        self._line = line
        self._clock = clock
        self._random = random.Random(seed)
        self._times_s = [update.at_s for update in line.updates]
        self._offset = 0
        self._is_polled = False

    async def get_me(self) -> None:
        await self._cross_line(_CALL_TIMEOUT_S)

    async def get_webhook_info(self) -> SimpleNamespace:
        await self._cross_line(_CALL_TIMEOUT_S)
        return SimpleNamespace(url="")

    async def do_api_request(self, _method: str, fields: Json, read_timeout: float) -> list[Json]:
        assert not self._is_polled, "two bots poll at once"
        self._is_polled = True
        try:
            return await self._poll(fields, self._clock.now_s + read_timeout)
        finally:
            self._is_polled = False

    async def _poll(self, fields: Json, deadline_s: float) -> list[Json]:
        self._offset = max(self._offset, (fields["offset"] or 0) - 1)  # update IDs start at 1
        next_s = min(self._times_s[self._offset : self._offset + 1], default=math.inf)
        await asyncio.sleep(min(fields["timeout"], next_s - self._clock.now_s))
        arrived = bisect(self._times_s, self._clock.now_s + 0.001)
        numbers = range(self._offset, min(self._offset + fields["limit"], arrived))
        await self._cross_line(deadline_s - self._clock.now_s)
        await self._transfer(sum(self._line.updates[n].size for n in numbers), deadline_s)
        return [{"update_id": number + 1} for number in numbers]

    async def _cross_line(self, timeout_s: float) -> None:
        line = self._line
        is_failing = self._clock.now_s < 300 and self._random.random() < line.failing_share
        round_trip_s = line.round_trip_s(self._clock.now_s)
        if round_trip_s > timeout_s or (is_failing and line.failure is TimedOut):
            await asyncio.sleep(timeout_s)
            raise TimedOut
        await asyncio.sleep(round_trip_s)
        if is_failing:
            raise line.failure("the line is flaky")

    async def _transfer(self, size: int, deadline_s: float) -> None:
        line = self._line
        needed_s = min(size, line.max_bytes) * 8 / (line.kbit_per_s * 1_000)
        left_s = deadline_s - self._clock.now_s
        await asyncio.sleep(min(needed_s, left_s))
        if needed_s > left_s and line.is_buffered:
            raise TimedOut
        if needed_s > left_s or size > line.max_bytes:
            raise CutResponseError("incomplete response")


class _Lock:
    """Models redis-py's lock, whose expiry would need real time."""

    def __init__(self, shared: SimpleNamespace, clock: _Clock) -> None:
        self._shared = shared
        self._clock = clock

    async def acquire(self, **_: object) -> bool:
        return self._clock.now_s >= self._shared.until_s and await self.reacquire()

    async def reacquire(self) -> bool:
        self._shared.until_s = self._clock.now_s + LOCK_S
        return True

    async def release(self) -> None:
        self._shared.until_s = 0


class _Recorder:
    """Stub for the inbox, the update mode and the clock, which need real servers and real time."""

    is_starting = False

    def __init__(self, clock: _Clock) -> None:
        self._clock = clock
        self.received_s: dict[int, float] = {}

    async def needs_change(self, _webhook_url: str) -> bool:
        return False

    async def is_accepting(self) -> bool:
        return True

    async def recover(self) -> None: ...

    def now_ms(self) -> int:
        return int(self._clock.now_s * 1_000)

    async def store_poll(self, updates: Sequence[Json], **_: object) -> bool:
        for update in updates:
            self.received_s.setdefault(update["update_id"] - 1, self._clock.now_s)
        return True


def measure_waits_s(line: Line, seed: int) -> list[float]:
    """Return the latency of each update in seconds, or infinity if not received in 15 minutes."""
    clock = _Clock()
    random.seed(seed)  # for the poller's backoff
    with (
        patch("time.monotonic", lambda: clock.now_s),
        patch("time.monotonic_ns", lambda: int(clock.now_s * 1e9)),
        asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner,
    ):
        received_s = runner.run(_poll_all(line, clock, seed))
    return [received_s.get(n, math.inf) - sent.at_s for n, sent in enumerate(line.updates)]


async def _poll_all(line: Line, clock: _Clock, seed: int) -> dict[int, float]:
    telegram: Any = _Telegram(line, clock, seed)
    recorder: Any = _Recorder(clock)
    shared = SimpleNamespace(until_s=0)
    redis = SimpleNamespace(
        lock=lambda *_, **__: _Lock(shared, clock), mget=AsyncMock(return_value=[None, None])
    )
    background = SimpleNamespace(spawn=lambda step: step.close())
    services: Any = SimpleNamespace(
        redis=redis, clock=recorder, metrics=Metrics(), background=background, capacity=Capacity()
    )
    settings: Any = SimpleNamespace(redis_url="shared" if line.bots > 1 else None)
    recorder.watermark = build_watermark(services)
    recorder.blocklist = Blocklist(services)
    stop = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        for _ in range(line.bots):
            poller = Poller(settings, services, telegram, recorder, recorder)
            tasks.create_task(poller.run(stop))
        while clock.now_s < _MAX_S and len(recorder.received_s) < len(line.updates):  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(1)
        stop.set()
    return dict(recorder.received_s)
