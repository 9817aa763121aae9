"""Lets one bot of an installation poll at a time, because Telegram allows only one poller."""

import asyncio
import time
from contextlib import suppress
from typing import Final

from redis.asyncio.lock import Lock

from engine.lanes import REDIS_ERRORS
from engine.retries import is_set_within

LOCK_S: Final = 12
"""How long the lock lasts without a renewal.

It is longer than a poll and its timeout. A standby waits this long for a poller that has died.
"""
_RENEW_INTERVAL_S: Final = 1
"""The shortest time between renewals. A busy bot polls many times a second."""


class PollingLock:
    """The right to poll, as a lock in Redis that expires unless it is renewed.

    ``lock`` is None if the installation can have only one bot, which may then always poll.
    """

    def __init__(self, lock: Lock | None) -> None:
        self._lock = lock
        self._next_renewal_s = 0.0
        self.is_shared: Final = lock is not None

    async def try_hold(self) -> bool:
        """Acquire or renew the lock. Return False if another bot holds it."""
        now_s = time.monotonic()
        if self._lock is None or now_s < self._next_renewal_s:
            return True
        if await self._lock.owned():
            await self._lock.reacquire()
            self._next_renewal_s = now_s + _RENEW_INTERVAL_S
            return True
        return bool(await self._lock.acquire(blocking=False))

    async def is_held(self) -> bool:
        return self._lock is None or await self._lock.owned()

    async def hold_for(self, wait_s: float, stop: asyncio.Event) -> None:
        """Sleep for ``wait_s`` or until ``stop``, and keep renewing the lock meanwhile."""
        step_s = LOCK_S / 4
        while wait_s > 0 and not await is_set_within(stop, min(wait_s, step_s)):
            wait_s -= step_s
            with suppress(*REDIS_ERRORS, OSError):
                await self.try_hold()

    async def release(self) -> None:
        """Release the lock if this bot holds it. If Redis is unavailable, it expires by itself."""
        self._next_renewal_s = 0
        with suppress(*REDIS_ERRORS, OSError):
            if self._lock is not None and await self._lock.owned():
                await self._lock.release()
