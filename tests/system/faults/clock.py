"""A virtual clock for the event loop, which advances only in explicit jumps.

Backoffs and leases therefore take no real time, and a busy machine causes no timeouts. Modelled on
Trio's ``MockClock``: https://trio.readthedocs.io/en/stable/reference-testing.html
"""

import asyncio
import selectors
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final
from unittest.mock import patch

from redis import Redis

_SKIP: Final = """
local skipped_ms = tonumber(ARGV[1])
local time = redis.call('TIME')
local host_us = time[1] * 1000000 + time[2]
for _, key in ipairs(redis.call('KEYS', '*')) do
  local ttl_ms = redis.call('PTTL', key)
  if ttl_ms > 0 then redis.call('PEXPIRE', key, ttl_ms - skipped_ms) end
  local queue = string.match(key, '^(emq:.*}:)state$')
  if queue then
    local state = redis.call('HMGET', key, 'clock', 'ahead')
    local now_us = math.max(host_us + (state[2] or 0), tonumber(state[1] or 0))
    redis.call('HSET', key, 'clock', now_us + skipped_ms * 1000)
    if redis.call('EXISTS', queue .. 'jobs') == 1 then redis.call('RPUSH', queue .. 'wake', 1) end
  end
end
"""


class Clock(selectors.DefaultSelector):
    """Virtual time for this process, the queues and Redis TTLs.

    It is implemented as the event loop selector, which can detect when all tasks are blocked.
    """

    def __init__(self, redis: Redis) -> None:
        super().__init__()
        self.now_s = float(int(time.monotonic()))
        self._redis = redis
        self._calls: set[object] = set()
        self._quiet: asyncio.Future[None] | None = None

    @contextmanager
    def installed(self) -> Iterator[None]:
        with (
            patch("time.monotonic", lambda: self.now_s),
            patch("time.monotonic_ns", lambda: int(self.now_s * 1e9)),
            # Skipped time is not a correction of the server's clock, so dates move with it.
            patch("engine.lanes.Inspector.read_clock_lead_us", return_value=0),
        ):
            yield

    @contextmanager
    def busy(self) -> Iterator[None]:
        """Track a pending server or thread call, which blocks ``wait_until_quiet``."""
        call = object()
        self._calls.add(call)
        try:
            yield
        finally:
            self._calls.remove(call)

    async def wait_until_quiet(self) -> None:
        """Return once nothing more can happen without time passing."""
        self._quiet = asyncio.get_running_loop().create_future()
        await self._quiet

    async def skip(self, seconds: float) -> None:
        """Let time pass in one jump. Each timer that is due fires once."""
        await self.wait_until_quiet()
        self.now_s += seconds
        self._redis.eval(_SKIP, 0, int(seconds * 1_000))
        await self.wait_until_quiet()

    def select(self, timeout: float | None = None) -> list[Any]:
        if timeout == 0:
            return super().select(0)
        if self._calls:
            return super().select(1)
        if events := super().select(0):
            return events
        # After two round trips, Redis has answered every blocked call that it can answer.
        self._redis.ping()
        self._redis.ping()
        if events := super().select(0.001):
            return events
        if self._quiet is not None and not self._quiet.done():
            self._quiet.set_result(None)
        else:  # a start or a shutdown waits for a timer
            self.now_s += timeout or 0
        return []
