"""Leader election among bot processes, because Telegram allows only one poller per token."""

import asyncio
from enum import Enum, auto
from typing import Final

import structlog
from telegram import Bot

from bot.telegram.client.reachability import is_network_failure
from bot.telegram.inbound.receiving.polling_lock import PollingLock
from bot.telegram.inbound.receiving.update_mode import UpdateMode
from engine.retries import is_set_within

_LOCK_CHECK_S: Final = 0.5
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

    def __init__(self, bot: Bot, update_mode: UpdateMode, lock: PollingLock) -> None:
        self._bot = bot
        self._update_mode = update_mode
        self.lock: Final = lock
        self.state = PollerState.CHECKING

    async def check_connection(self) -> None:
        """After a network failure, probe Telegram and raise if it is still unreachable."""
        if self.state is PollerState.CUT_OFF:
            await self._bot.get_me()
            self.state = PollerState.CHECKING

    async def lead(self, stop: asyncio.Event) -> bool:
        """Return True if this process may poll now. Otherwise sleep briefly and return False."""
        if not await self._hold_lock():
            await is_set_within(stop, _LOCK_CHECK_S)
            return False
        if self.state is PollerState.POLLING:
            return True
        if not await self._remove_webhook():
            self.state = PollerState.STANDBY
            await is_set_within(stop, _WEBHOOK_CHECK_S)
            return False
        self.state = PollerState.POLLING
        return await self._hold_lock()  # it may have been lost during the webhook calls

    async def record_failure(self, error: Exception) -> None:
        """Record a failed poll. On a network error, release the lock so a standby can poll."""
        if self.state is PollerState.STANDBY:
            return
        if self.lock.is_shared and is_network_failure(error):
            self.state = PollerState.CUT_OFF
            await self.lock.release()
        elif self.state is PollerState.POLLING:
            self.state = PollerState.CHECKING

    async def _hold_lock(self) -> bool:
        """Keep or acquire the lock, or switch to standby.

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
