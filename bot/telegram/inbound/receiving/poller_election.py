"""Leader election among bot processes, because Telegram allows only one poller per token."""

import asyncio
import time
from enum import Enum, auto
from typing import Final

import structlog
from telegram import Bot
from telegram.error import Conflict

from bot.errors import OtherPollerError
from bot.telegram.client.reachability import is_network_failure
from bot.telegram.inbound.receiving.polling_lock import PollingLock
from bot.telegram.inbound.receiving.update_mode import UpdateMode, is_other_poller
from bot.telegram.inbound.routing.inbox import Inbox
from engine.retries import is_set_within

_LOCK_CHECK_S: Final = 0.5
_WEBHOOK_CHECK_S: Final = 5
_NEWCOMER_S: Final = 10
"""On a conflict with another installation, a process exits if it has polled for less than this."""

_log = structlog.get_logger(__name__)


class PollerState(Enum):
    """Where this process stands in the election."""

    CHECKING = auto()
    """At startup and after a failure: it tries to acquire the lock and remove any webhook."""
    POLLING = auto()
    STANDBY = auto()
    """Another process holds the lock or uses a webhook. Both are rechecked regularly."""
    CUT_OFF = auto()
    """It has released the lock after a network failure, and waits until Telegram is reachable."""


class PollerElection:
    """Decides whether this process may poll.

    It must be able to reach Telegram and hold the polling lock, and no webhook may be set.
    A new leader first routes the updates that its predecessor left in the journal.
    """

    def __init__(self, bot: Bot, update_mode: UpdateMode, lock: PollingLock, inbox: Inbox) -> None:
        self._bot = bot
        self._update_mode = update_mode
        self.lock = lock
        self._inbox = inbox
        self._is_new_leader = True
        self._conflicts = 0
        self._polling_since_s: float | None = None
        """The time of the first successful poll since startup or the last outage."""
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
        if self.state is not PollerState.POLLING:
            if not await self._remove_webhook():
                self.state = PollerState.STANDBY
                await is_set_within(stop, _WEBHOOK_CHECK_S)
                return False
            self.state = PollerState.POLLING
            if not await self._hold_lock():  # it may have been lost during the webhook calls
                return False
        if self._is_new_leader:
            self._is_new_leader = False
            self._conflicts = 0  # each leader change can cause one
            await self._inbox.recover()
        return True

    def record_poll(self) -> None:
        if self._polling_since_s is None:
            self._polling_since_s = time.monotonic()

    async def record_conflict(self, error: Conflict) -> bool:
        """Record an interrupted poll. Return True if a new leader caused it, which is normal.

        Raises:
            OtherPollerError: If another installation polls, and this process only just started to.
        """
        if not await self.lock.is_held(force_check=True):
            return True
        if self.state is PollerState.POLLING:
            self.state = PollerState.CHECKING  # a webhook may have been set
        # After a Redis failover, two of our own processes can both hold a lock for a while.
        if not is_other_poller(error) or await self._update_mode.has_other_bots():
            return False
        if self._is_newcomer():
            self._conflicts += 1
        if self._conflicts == 2:  # one conflict may come from a process that just exited
            raise OtherPollerError from None
        return False

    async def record_failure(self, error: Exception) -> None:
        """Record any other failed poll. On a network error, resign so that a standby can poll."""
        self._polling_since_s = None  # another installation may start polling during the outage
        self._conflicts = 0
        if self.state is PollerState.STANDBY:
            return
        if self.lock.is_shared and is_network_failure(error):
            self.state = PollerState.CUT_OFF
            await self.lock.release()
        elif self.state is PollerState.POLLING:
            self.state = PollerState.CHECKING

    def _is_newcomer(self) -> bool:
        since_s = self._polling_since_s
        return since_s is None or time.monotonic() - since_s < _NEWCOMER_S

    async def _hold_lock(self) -> bool:
        """Keep or acquire the lock, or switch to standby.

        At startup, the webhook is removed whether or not the lock was acquired.
        """
        # Take the lock first, so that running webhook processes don't restore the webhook.
        was_held = await self.lock.is_held()
        self._is_new_leader |= not was_held
        if not was_held and not await self.lock.try_acquire():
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
