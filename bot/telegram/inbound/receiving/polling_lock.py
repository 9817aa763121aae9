"""The Redis lock that a process must hold in order to call getUpdates."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final

from redis.asyncio.lock import Lock
from redis.exceptions import LockError

from bot.settings import Settings
from engine import redis_keys
from engine.lanes import REDIS_ERRORS, RedisClient

LOCK_S: Final = 3
"""TTL of the polling lock. If the leader crashes, a standby takes over after this time."""
_RENEW_INTERVAL_S: Final = 1.25
"""Allows for one failed renewal. A shorter interval costs more on a metered Redis plan."""
_TRUSTED_S: Final = 2
"""How long after a renewal the lock is assumed to be held, so that a poll needs no Redis call."""


class PollingLock:
    """An expiring lock. It is shorter than a long poll, so hold it inside ``keep_renewed``.

    ``lock`` is None in single-process installations, where polling is always allowed.
    """

    def __init__(self, lock: Lock | None) -> None:
        self._lock = lock
        self._is_owner = False
        self._renewed_s = 0.0
        self.is_shared: Final = lock is not None

    async def try_acquire(self, wait_s: float = 0) -> bool:
        """Acquire the lock. Return False if another process holds it for ``wait_s``."""
        if self._lock is None:
            return True
        started_s = time.monotonic()
        if not await self._lock.acquire(blocking_timeout=wait_s):
            return False
        self._is_owner = True
        self._renewed_s = started_s
        return True

    async def is_held(self, *, force_check: bool = False) -> bool:
        """Return whether this process holds the lock. Asks Redis if in doubt or renewal is late."""
        if force_check or time.monotonic() > self._renewed_s + _TRUSTED_S:
            await self._renew()
        return self._lock is None or self._is_owner

    async def release(self) -> None:
        """Release the lock if held. Redis errors are ignored, because the lock expires anyway."""
        if self._lock is not None and self._is_owner:
            self._is_owner = False
            with suppress(*REDIS_ERRORS, OSError):
                await self._lock.release()

    @asynccontextmanager
    async def keep_renewed(
        self, is_hung: Callable[[], bool] = lambda: False
    ) -> AsyncIterator[None]:
        """Renew the lock in the background unless its holder is hung, and release it on exit."""
        renewing = asyncio.create_task(self._renew_forever(is_hung))
        try:
            yield
        finally:
            renewing.cancel()
            await asyncio.wait([renewing])
            await self.release()

    async def _renew_forever(self, is_hung: Callable[[], bool]) -> None:
        while True:
            next_s = time.monotonic() + _RENEW_INTERVAL_S  # a slow call doesn't delay the next one
            with suppress(Exception):  # ``is_held`` retries, and raises the error if it persists
                if not is_hung():
                    await self._renew()
            await asyncio.sleep(next_s - time.monotonic())

    async def _renew(self) -> None:
        if self._lock is None or not self._is_owner:
            return
        started_s = time.monotonic()
        try:
            await self._lock.reacquire()
        except LockError:
            self._is_owner = False
        else:
            self._renewed_s = started_s


def build_polling_lock(
    settings: Settings, redis: RedisClient, key: str = redis_keys.POLLING_LOCK
) -> PollingLock:
    if settings.redis_url is None:  # only one bot process can use the embedded Valkey
        return PollingLock(None)
    return PollingLock(redis.lock(key, timeout=LOCK_S))
