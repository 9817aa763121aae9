"""Receives updates by long polling: https://core.telegram.org/bots/api#getupdates."""

import asyncio
import time
from typing import Final, NamedTuple

import structlog
from telegram import Bot
from telegram.error import Conflict, EndPointNotFound, InvalidToken, TelegramError

from bot.errors import UnknownTokenError
from bot.settings import Settings
from bot.telegram.client.api import Json, response_bytes
from bot.telegram.client.retries import retry_telegram
from bot.telegram.inbound.parsing.sanitizer import ALLOWED_UPDATES, sanitize_update
from bot.telegram.inbound.receiving.codes import find_codes
from bot.telegram.inbound.receiving.poll_size import PollSize
from bot.telegram.inbound.receiving.poller_election import PollerElection, PollerState
from bot.telegram.inbound.receiving.polling_lock import build_polling_lock
from bot.telegram.inbound.receiving.shedding import Shedder
from bot.telegram.inbound.receiving.update_mode import UpdateMode
from bot.telegram.inbound.routing.inbox import Inbox
from bot.telegram.inbound.routing.stream import Poll
from engine.lanes import REDIS_ERRORS
from engine.retries import is_set_within, monotonic_ms, summarize_error, warn_once_a_minute
from engine.service.core.context import Services
from engine.service.core.tasks import cancel_on_stop

_POLL_S: Final = 4
"""Long-polling timeout: how long Telegram waits for an update. Expired rounds wait for it too."""
_TRANSFER_S: Final = 6
"""Added to ``_POLL_S`` to get the HTTP timeout."""
_POSTPONE_S: Final = 0.5
"""Delay before polling again when the inbox can't store updates."""
_LOWEST_OFFSET: Final = 1
"""Like no offset, this acknowledges nothing. Telegram delays a repeated offset by three seconds."""
_POLLS_PER_MEASUREMENT: Final = 5
"""While polls are full, the size of the backlog is requested once per this many polls."""
_MAY_BE_CUT_BYTES: Final = 2 * 2**20
"""A response of this size may have been cut short.

Telegram leaves out the updates that don't fit into 4 MiB, and no single update needs 2 MiB.
"""
_HUNG_MS: Final = 60_000
"""If one attempt takes this long, the polling lock is left to expire, so a standby takes over."""

_log = structlog.get_logger(__name__)


class _Batch(NamedTuple):
    """The response to ``getUpdates``. If it is full, more updates may be pending."""

    updates: list[Json]
    is_full: bool


class Poller:
    """Fetches batches of updates from Telegram and passes them to the inbox.

    Once a batch is stored, the next poll acknowledges it. Failed polls are retried with backoff,
    and Telegram redelivers the same updates. Updates are dropped here only by ``Blocklist``, and by
    ``Shedder`` during a flood that the bot can't keep up with.

    Telegram allows one poller per token, so ``PollerElection`` decides which process may poll.

    ``last_poll_ms`` is the monotonic time when a poll last succeeded or was postponed because of
    the inbox. It is None before the first poll. ``backlog_read`` is set once the updates from
    before startup are in their queues, or as soon as an attempt to poll brings none of them.
    """

    def __init__(
        self, settings: Settings, services: Services, bot: Bot, inbox: Inbox, mode: UpdateMode
    ) -> None:
        self._services = services
        self._clock = services.clock
        self._bot = bot
        self._inbox = inbox
        lock = build_polling_lock(settings, services.redis)
        self._election = PollerElection(bot, mode, lock, inbox)
        self._shedder = Shedder(services.metrics)
        self.is_flooding: Final = self._shedder.is_flooding
        self._size = PollSize(services.capacity.poll_size)
        self._offset: int | None = None
        self._requested_offset: int | None = None
        self._attempt_started_ms: int | None = None
        self._started_ms = self._clock.now_ms()
        self.last_poll_ms: int | None = None
        self.backlog_read: Final = asyncio.Event()

    @property
    def is_standby(self) -> bool:
        return self._election.state is PollerState.STANDBY

    def measure_attempt_ms(self) -> int:
        """Return how long the current attempt to poll has been running, or 0 during a backoff."""
        if self._attempt_started_ms is None:
            return 0
        return monotonic_ms() - self._attempt_started_ms

    async def run(self, stop: asyncio.Event) -> None:
        """Poll until ``stop`` is set.

        Raises:
            ProgramError: If Telegram rejects the token, or another installation is using it.
        """
        retry = retry_telegram("polling_failed", stop)
        async with self._election.lock.keep_renewed(lambda: self.measure_attempt_ms() >= _HUNG_MS):
            while not stop.is_set():
                await retry(self._attempt_poll, stop)
            await self._end()

    async def _attempt_poll(self, stop: asyncio.Event) -> None:
        if stop.is_set():
            return
        self._attempt_started_ms = monotonic_ms()
        has_backlog = False
        try:
            poll = await self._poll(stop)
            if poll is not None and not self.backlog_read.is_set():
                has_backlog = await self._check_backlog(poll)
        except InvalidToken, EndPointNotFound:
            raise UnknownTokenError from None
        except Conflict as error:
            if not await self._election.record_conflict(error):
                raise
        except Exception as error:
            await self._election.record_failure(error)
            raise
        finally:
            self._attempt_started_ms = None
            if not has_backlog:
                self.backlog_read.set()

    async def _check_backlog(self, poll: Poll) -> bool:
        """Return whether updates from before startup may still be pending.

        If none are, finish routing the last batch first.
        """
        if poll.is_full and self._inbox.watermark.time_ms < self._started_ms:
            return True
        await self._inbox.recover()
        return False

    async def _poll(self, stop: asyncio.Event) -> Poll | None:
        """Fetch and store one batch, if the inbox has capacity and this process is the leader.

        Return None if nothing was stored.
        """
        if not await self._is_ready(stop) or not await self._lead(stop):
            return None
        asked_ms = self._clock.now_ms()
        batch = await self._fetch(self._size.limit, stop)
        if batch is None:
            return None
        if not await self._lead(stop):  # Telegram delivers these updates to the new leader too
            return None
        now_ms = self._clock.now_ms()
        answered_ms = min(now_ms, asked_ms + _POLL_S * 1_000)  # this process may have stalled since
        updates = batch.updates
        poll = Poll(updates, batch.is_full, asked_ms, answered_ms)
        allowed = self._inbox.blocklist.drop_blocked(updates)
        limit = len(allowed) if batch.is_full else self._size.maximum
        admitted = self._shedder.shed(allowed, now_ms, limit)
        detector = self._shedder.detector
        if detector.full_polls % _POLLS_PER_MEASUREMENT == 1 and detector.try_start_count():
            self._services.background.spawn(self._count_backlog(updates[0]["update_id"]))
        if not await self._store(admitted, poll):
            await self._postpone(stop)
            return None
        return poll

    async def _count_backlog(self, oldest_id: int) -> None:
        """Ask Telegram how many updates it holds. ``oldest_id`` is the first unacknowledged one."""
        try:
            info = await self._bot.get_webhook_info()
        except TelegramError as error:
            warn_once_a_minute("backlog_unknown", error=summarize_error(error))
        else:
            self._shedder.detector.record_backlog(info.pending_update_count)
            self._inbox.stream.lost_presses.record_backlog(oldest_id, info.pending_update_count)
        finally:
            self._shedder.detector.end_count()

    async def _is_ready(self, stop: asyncio.Event) -> bool:
        """Return whether updates can be stored. If not, let another process try, and wait."""
        await self._election.check_connection()
        if await self._inbox.is_accepting():
            return True
        await self._election.lock.release()
        await self._postpone(stop)
        return False

    async def _lead(self, stop: asyncio.Event) -> bool:
        if await self._election.lead(stop):
            return True
        self._offset = None  # could be stale by the time this process polls again
        return False

    async def _postpone(self, stop: asyncio.Event) -> None:
        """Wait briefly before the next poll, without failing the polling health check."""
        self.last_poll_ms = monotonic_ms()
        await is_set_within(stop, _POSTPONE_S)

    async def _fetch(self, limit: int, stop: asyncio.Event) -> _Batch | None:
        """Long-poll for updates. Return None if ``stop`` is set first."""
        # Use short polling for the first request, because readiness depends on it, and while the
        # batch size is reduced, so that it recovers quickly.
        may_wait = self.last_poll_ms is not None and limit == self._size.maximum
        offset = _LOWEST_OFFSET if self.last_poll_ms is None else self._offset
        fetching = self._get_updates(
            offset, limit, wait_s=_POLL_S if may_wait else 0, timeout_s=_POLL_S + _TRANSFER_S
        )
        started_s = time.monotonic()
        try:
            batch = await cancel_on_stop(fetching, stop)
        except TelegramError as error:
            self._size.record_failure(error, time.monotonic() - started_s)
            raise
        self._size.record_success(time.monotonic() - started_s)
        self._election.record_poll()
        if batch is not None and not batch.updates:
            self._offset = None  # Telegram resets update IDs after a week without updates
        return batch

    async def _get_updates(
        self, offset: int | None, limit: int, *, wait_s: int, timeout_s: int
    ) -> _Batch:
        """Fetch raw JSON, because ``Bot.get_updates`` fails if any update can't be parsed."""
        is_retry = offset is not None and offset == self._requested_offset
        self._requested_offset = offset
        fields = {
            "offset": offset,
            "limit": limit,
            "timeout": wait_s,
            "allowed_updates": ALLOWED_UPDATES,
        }
        # Method names are case-insensitive, and the library warns about a raw "getUpdates".
        updates: list[Json] = await self._bot.do_api_request(
            "getupdates", fields, read_timeout=timeout_s
        )
        if is_retry and len(updates) == 1:
            limit = 1  # Telegram limits a quick retry to one update
        may_be_cut = response_bytes.get() > _MAY_BE_CUT_BYTES
        return _Batch(updates, is_full=len(updates) >= limit or may_be_cut)

    async def _store(self, admitted: list[Json], poll: Poll) -> bool:
        """Store a batch. Return False if Telegram must redeliver it."""
        polled = poll.updates
        is_partly_shed = len(admitted) < len(polled) == self._size.maximum
        texts = self._shedder.list_texts_of_players(polled)
        if texts and not await self._inbox.attempt(self._admit_codes(texts, admitted)):
            return False
        sanitized = [sanitize_update(update, self._bot.username) for update in admitted]
        if not await self._inbox.store_poll(sanitized, poll=poll, is_partly_shed=is_partly_shed):
            return False
        if polled:
            self._offset = polled[-1]["update_id"] + 1  # the next poll acknowledges them
        self.last_poll_ms = monotonic_ms()
        return True

    async def _admit_codes(self, texts: list[Json], admitted: list[Json]) -> None:
        """Add the correct guesses among shed texts to ``admitted``, in their original places."""
        admitted += await find_codes(self._services, texts, self._bot.username)
        admitted.sort(key=lambda update: update["update_id"])

    async def _end(self) -> None:
        """Route and acknowledge the last updates."""
        try:
            if self._offset is not None and await self._election.lock.is_held():
                await self._inbox.recover()
                for offset in (_LOWEST_OFFSET, self._offset):  # don't repeat the cancelled poll
                    await self._get_updates(offset, 1, wait_s=0, timeout_s=_TRANSFER_S)
        except (TelegramError, *REDIS_ERRORS, OSError) as error:
            _log.warning("polling_ended_unconfirmed", error=type(error).__name__)
