"""Receives updates by long polling: https://core.telegram.org/bots/api#getupdates."""

import asyncio
import time
from typing import Final

import structlog
from telegram import Bot
from telegram.error import Conflict, EndPointNotFound, InvalidToken, TelegramError

from bot.errors import OtherPollerError, UnknownTokenError
from bot.telegram.client.api import Json
from bot.telegram.client.retries import retry_telegram
from bot.telegram.inbound.parsing.sanitizer import ALLOWED_UPDATES, sanitize_update
from bot.telegram.inbound.receiving.poll_size import PollSize
from bot.telegram.inbound.receiving.poller_election import PollerElection
from bot.telegram.inbound.receiving.shedding import FULL_POLL, Shedder
from bot.telegram.inbound.receiving.update_mode import is_other_poller
from bot.telegram.inbound.routing.inbox import Inbox
from engine.lanes import REDIS_ERRORS
from engine.retries import is_set_within
from engine.service.core.context import QueueClock
from engine.service.core.tasks import cancel_on_stop

_POLL_S: Final = 5
"""Long-polling timeout: how long Telegram waits for an update before responding."""
_TRANSFER_S: Final = 5
"""Added to ``_POLL_S`` to get the HTTP timeout."""
_POSTPONE_S: Final = 0.5
"""Delay before polling again when the inbox can't store updates."""
_NEWCOMER_MS: Final = 10_000
"""On a conflict with another poller, a process exits if it has polled for less than this time."""

_log = structlog.get_logger(__name__)


class Poller:
    """Fetches batches of updates from Telegram and passes them to the inbox.

    Once a batch is stored, the next poll acknowledges it. A large batch is stored in the journal,
    and routed to the queues while that poll is in flight. Failed polls are retried with backoff,
    and Telegram redelivers the same updates. Updates are dropped here only by ``shedder``, during a
    flood that the bot can't keep up with.

    Telegram allows one poller per token, so multi-process deployments elect a leader with a Redis
    lock. ``PollerElection`` tracks which state this process is in:

    - ``CHECKING``: at startup and after a failure. The process tries to acquire the lock and remove
      any webhook, then moves to ``POLLING`` or ``STANDBY``.
    - ``POLLING``: the process renews the lock as it polls, and moves to ``STANDBY`` if it loses it.
    - ``STANDBY``: another process holds the lock or uses a webhook. Both are rechecked regularly.
    - ``CUT_OFF``: after a network failure, the process releases the shared lock so that a standby
      can take over. It returns to ``CHECKING`` once Telegram is reachable.

    In any state, the process releases the lock and waits while the inbox isn't accepting updates.

    ``last_poll_ms`` is the monotonic time when a poll last succeeded or was postponed because of
    the inbox. It is None before the first poll.
    """

    def __init__(
        self, bot: Bot, inbox: Inbox, election: PollerElection, shedder: Shedder, clock: QueueClock
    ) -> None:
        self._clock = clock
        self._bot = bot
        self._inbox = inbox
        self.election: Final = election
        self._shedder = shedder
        self._size = PollSize()
        self._conflict_detector = _ConflictDetector()
        self._offset: int | None = None
        self._term: int | None = None
        self.last_poll_ms: int | None = None

    async def run(self, stop: asyncio.Event) -> None:
        """Poll until ``stop`` is set.

        Raises:
            ProgramError: If Telegram rejects the token, or another installation is using it.
        """
        retry = retry_telegram("polling_failed", stop)
        async with self.election.lock.keep_renewed():
            while not stop.is_set():
                await retry(self._attempt_poll, stop)
            await self._end()

    async def _attempt_poll(self, stop: asyncio.Event) -> None:
        if stop.is_set():
            return
        try:
            await self._poll(stop)
        except (InvalidToken, EndPointNotFound):
            raise UnknownTokenError from None
        except Exception as error:
            if isinstance(error, Conflict) and not await self.election.lock.is_held():
                return  # this process has stalled, and its successor interrupted the poll
            self._conflict_detector.record_failure(error)
            await self.election.record_failure(error)
            raise

    async def _poll(self, stop: asyncio.Event) -> None:
        """Fetch and store one batch, if the inbox has capacity and this process is the leader."""
        await self.election.check_connection()
        if not await self._inbox.is_accepting():
            await self.election.lock.release()
            await self._postpone(stop)
            return
        if not await self._lead(stop):
            return
        limit = self._size.limit
        updates = await self._fetch(limit, stop)
        if not await self._lead(stop):  # Telegram delivers these updates to the new leader too
            return
        admitted = self._shedder.shed(updates, self._clock.now_ms(), limit)
        is_overloaded = len(admitted) < len(updates) == limit
        if not await self._store(admitted, is_overloaded=is_overloaded):
            await self._postpone(stop)
            return
        if updates:
            self._offset = updates[-1]["update_id"] + 1  # the next poll acknowledges them
        self.last_poll_ms = _now_ms()

    async def _lead(self, stop: asyncio.Event) -> bool:
        """Return whether this process is the leader. A new leader first replays the journal."""
        if not await self.election.lead(stop):
            self._offset = None  # could be stale by the time this process polls again
            return False
        if self._term != self.election.lock.term:
            self._term = self.election.lock.term
            self._conflict_detector.forget_conflicts()
            await self._inbox.recover()
        return True

    async def _postpone(self, stop: asyncio.Event) -> None:
        """Wait briefly before the next poll, without failing the polling health check."""
        self.last_poll_ms = _now_ms()
        await is_set_within(stop, _POSTPONE_S)

    async def _fetch(self, limit: int, stop: asyncio.Event) -> list[Json]:
        """Long-poll for updates. Return an empty list if ``stop`` is set first."""
        # Use short polling for the first request, because readiness depends on it, and while the
        # batch size is reduced, so that it recovers quickly.
        may_wait = self.last_poll_ms is not None and limit == FULL_POLL
        fetching = self._get_updates(
            limit, wait_s=_POLL_S if may_wait else 0, timeout_s=_POLL_S + _TRANSFER_S
        )
        started_s = time.monotonic()
        try:
            updates = await cancel_on_stop(fetching, stop)
        except TelegramError as error:
            self._size.record_failure(error, time.monotonic() - started_s)
            raise
        self._size.record_success(time.monotonic() - started_s)
        self._conflict_detector.record_poll()
        if updates is None:
            return []
        if not updates:
            self._offset = None  # Telegram resets update IDs after a week without updates
        return updates

    async def _get_updates(self, limit: int, *, wait_s: int, timeout_s: int) -> list[Json]:
        """Fetch raw JSON, because ``Bot.get_updates`` fails if any update can't be parsed."""
        fields = {
            "offset": self._offset,
            "limit": limit,
            "timeout": wait_s,
            "allowed_updates": ALLOWED_UPDATES,
        }
        # Method names are case-insensitive, and the library warns about a raw "getUpdates".
        updates: list[Json] = await self._bot.do_api_request(
            "getupdates", fields, read_timeout=timeout_s
        )
        return updates

    async def _store(self, updates: list[Json], *, is_overloaded: bool) -> bool:
        sanitized = [sanitize_update(update, self._bot.username) for update in updates]
        return await self._inbox.store_poll(sanitized, is_overloaded=is_overloaded)

    async def _end(self) -> None:
        """Route and acknowledge the last updates."""
        try:
            if self._offset is not None and await self.election.lock.is_held():
                await self._inbox.recover()
                await self._get_updates(1, wait_s=0, timeout_s=_TRANSFER_S)
        except (TelegramError, *REDIS_ERRORS, OSError) as error:
            _log.warning("polling_ended_unconfirmed", error=type(error).__name__)


class _ConflictDetector:
    """Detects another installation polling with the same token, so that the newer one exits."""

    def __init__(self) -> None:
        self._conflicts = 0
        self._began_ms: int | None = None
        """When this process started polling, or resumed after an outage."""

    def record_poll(self) -> None:
        """Record the time of the first successful poll since startup or the last outage."""
        if self._began_ms is None:
            self._began_ms = _now_ms()

    def forget_conflicts(self) -> None:
        """Reset the count after a leader change, since each change can cause one conflict."""
        self._conflicts = 0

    def record_failure(self, error: Exception) -> None:
        """Count a polling conflict, or reset the state after any other error.

        Raises:
            OtherPollerError: On the second conflict, if this process only just started polling.
        """
        if not isinstance(error, Conflict):
            self._began_ms = None  # another process may start polling during the outage
            self._conflicts = 0
            return
        if is_other_poller(error) and self._is_newcomer():
            self._conflicts += 1
        if self._conflicts == 2:  # one conflict may come from a process that just exited
            raise OtherPollerError from None

    def _is_newcomer(self) -> bool:
        return self._began_ms is None or _now_ms() - self._began_ms < _NEWCOMER_MS


def _now_ms() -> int:
    return time.monotonic_ns() // 1_000_000
