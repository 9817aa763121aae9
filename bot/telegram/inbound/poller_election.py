"""Leader election among bot processes, because Telegram allows only one poller per token."""

import asyncio
import time
from contextlib import suppress
from enum import Enum, auto
from typing import Final

import structlog
from redis.asyncio.lock import Lock
from telegram import Bot

from bot.telegram.client.reachability import is_network_failure
from bot.telegram.inbound.update_mode import UpdateMode
from engine.lanes import REDIS_ERRORS
from engine.retries import is_set_within

LOCK_S: Final = 12
"""TTL of the polling lock.

It must exceed the poll timeout. If the leader crashes, a standby takes over after this time.
"""
_RENEW_INTERVAL_S: Final = 1
"""Minimum interval between lock renewals, since a busy bot polls many times per second."""
_LOCK_CHECK_S: Final = 1
_WEBHOOK_CHECK_S: Final = 5

_log = structlog.get_logger(__name__)


class PollerState(Enum):
    """The leader election state of a poller. See ``Poller`` for details."""

    CHECKING = auto()
    POLLING = auto()
    STANDBY = auto()
    CUT_OFF = auto()


class PollerElection:
    """Decides whether this process may poll.

    It must be able to reach Telegram and hold the polling lock, and no webhook may be set.
    """

    def __init__(self, bot: Bot, update_mode: UpdateMode, lock: Lock | None) -> None:
        self._bot = bot
        self._update_mode = update_mode
        self.lock: Final = _PollingLock(lock)
        self.state = PollerState.CHECKING

    async def check_connection(self) -> None:
        """After a network failure, probe Telegram and raise if it is still unreachable."""
        if self.state is PollerState.CUT_OFF:
            await self._bot.get_me()
            self.state = PollerState.CHECKING

    async def take(self, stop: asyncio.Event) -> bool:
        """Return True if this process may poll now. Otherwise sleep briefly and return False."""
        if not await self._take_lock():
            await is_set_within(stop, _LOCK_CHECK_S)
            return False
        if self.state is PollerState.POLLING:
            return True
        if not await self._remove_webhook():
            self.state = PollerState.STANDBY
            await is_set_within(stop, _WEBHOOK_CHECK_S)
            return False
        self.state = PollerState.POLLING
        return await self._take_lock()  # renew it, in case the webhook calls were slow

    async def record_failure(self, error: Exception) -> None:
        """Record a failed poll. On a network error, release the lock so a standby can poll."""
        if self.state is PollerState.STANDBY:
            return
        if self.lock.is_shared and is_network_failure(error):
            self.state = PollerState.CUT_OFF
            await self.lock.release()
        elif self.state is PollerState.POLLING:
            self.state = PollerState.CHECKING

    async def back_off(self, stop: asyncio.Event, wait_s: float) -> None:
        """Sleep after a failed poll, renewing the lock if this process is the leader."""
        if self.state in {PollerState.CUT_OFF, PollerState.STANDBY}:
            await is_set_within(stop, wait_s)
        else:
            await self.lock.hold_for(wait_s, stop)

    async def _take_lock(self) -> bool:
        """Acquire or renew the lock, or switch to standby.

        At startup, the webhook is removed whether or not the lock was acquired.
        """
        # Take the lock first, so that running webhook processes don't restore the webhook.
        if not await self.lock.try_hold():
            self.state = PollerState.STANDBY
        elif self.state is PollerState.STANDBY:
            self.state = PollerState.CHECKING
        if self._update_mode.is_starting:
            await self._remove_webhook()
            self._update_mode.is_starting = False
        return self.state is not PollerState.STANDBY

    async def _remove_webhook(self) -> bool:
        """Delete any webhook, as it blocks polling. Return False if another process uses it."""
        info = await self._bot.get_webhook_info()
        if not await self._update_mode.needs_change(info.url):
            return not info.url
        await self._bot.delete_webhook()
        self._update_mode.record_change()
        _log.info("webhook_deleted")
        return True


class _PollingLock:
    """An expiring Redis lock that a process must hold in order to poll.

    ``lock`` is None in single-process installations, where polling is always allowed.
    """

    def __init__(self, lock: Lock | None) -> None:
        self._lock = lock
        self._next_renewal_s = 0.0
        self.is_shared: Final = lock is not None

    async def try_hold(self) -> bool:
        """Acquire or renew the lock. Return False if another process holds it."""
        now_s = time.monotonic()
        if self._lock is None or now_s < self._next_renewal_s:
            return True
        if await self._lock.owned():
            await self._lock.reacquire()
            self._next_renewal_s = now_s + _RENEW_INTERVAL_S
            return True
        return bool(await self._lock.acquire(blocking=False))

    async def is_held(self) -> bool:
        """Return whether this process holds the lock, without acquiring or renewing it."""
        return self._lock is None or await self._lock.owned()

    async def hold_for(self, wait_s: float, stop: asyncio.Event) -> None:
        """Sleep for ``wait_s`` or until ``stop`` is set, renewing the lock periodically."""
        step_s = LOCK_S / 4
        while wait_s > 0 and not await is_set_within(stop, min(wait_s, step_s)):
            wait_s -= step_s
            with suppress(*REDIS_ERRORS, OSError):
                await self.try_hold()

    async def release(self) -> None:
        """Release the lock if held. Redis errors are ignored, because the lock expires anyway."""
        self._next_renewal_s = 0
        with suppress(*REDIS_ERRORS, OSError):
            if self._lock is not None and await self._lock.owned():
                await self._lock.release()
