"""The stream time of a webhook, where only the messages of one chat arrive in order.

The stream time follows the last HTTP request that arrived, or the last webhook status that showed
nothing pending. A *silence* is a period with neither. It may have been an outage, so the stream
time stays at its start until Telegram has had time to retry its failed requests. A chat whose
messages arrive late has its own stream time.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final, NamedTuple

from cachetools import TTLCache
from telegram import WebhookInfo

from bot.telegram.client.api import Json
from bot.telegram.inbound.receiving.webhook_backlog import CONNECTIONS, TRANSIT_MS, PressBacklog
from bot.telegram.inbound.routing.inbox import Inbox
from bot.telegram.inbound.routing.lost_presses import NEARLY_FULL
from bot.telegram.inbound.routing.stream import PRESS_LIFETIME_MS, mark_if_late
from engine.service.core.context import Services
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.raw_updates import find_chat_id
from engine.service.core.timing.watermark import save_chat_watermark

CHECK_S: Final = 4
"""The interval for checking the delivery status while nothing is pending. Deadlines wait for it."""
_MIN_BACKOFF_MS: Final = 2_000
_MAX_BACKOFF_MS: Final = 120_000
"""The longest delay before Telegram retries a failed HTTP request.

Telegram waits about as long as the request has been failing. Once a press has been failing for this
long, Telegram discards it, because the next retry would be too late.
"""
_IDLE_SILENCE_MS: Final = CHECK_S * 1_000 + TRANSIT_MS
"""While nothing is pending, a silence this long is only the interval between two checks."""
_RECONNECT_MS: Final = 10_000
"""How long Telegram may take to open its connections again after a restart of the bot."""
_BUSY_SAVE_MS: Final = 1_000
_IDLE_SAVE_MS: Final = 20_000
"""How often an idle bot saves its time, so that the next process doesn't assume an outage."""


class _Silence(NamedTuple):
    """A period in which no HTTP request arrived, and no status showed that nothing was pending."""

    start_ms: int
    end_ms: int

    @property
    def length_ms(self) -> int:
        return self.end_ms - self.start_ms

    @property
    def retried_ms(self) -> int:
        """The time by which Telegram has retried the HTTP requests that failed in this period."""
        return self.end_ms + min(self.length_ms, _MAX_BACKOFF_MS) + TRANSIT_MS


class WebhookTime:
    """Advances the common watermark, holds back those of late chats, and dates presses."""

    def __init__(self, services: Services, inbox: Inbox) -> None:
        self._services = services
        self._clock = services.clock
        self._watermark = inbox.watermark
        self._stream = inbox.stream
        self._contact_ms = 0
        """When the current silence began."""
        self._silences: list[_Silence] = []
        """The earlier silences whose failed requests may still be retried, oldest first."""
        self._has_pending = False
        self._error_date: datetime | None = None
        self._failed_ms = 0
        """When this process last learned of a failed HTTP request, or 0."""
        self._presses = PressBacklog(self._clock)
        self._postponed_ms = 0
        self._stored_ms = 0
        self._late_chats = TTLCache[int, None](CONNECTIONS, TRANSIT_MS, self._clock.now_ms)
        self._newest_ms = 0
        """When the newest stored message was sent."""
        self._reached_ms = 0
        """The time of the last HTTP request that arrived.

        The watermark advances to it once Telegram has retried its failed requests. While all
        connections are congested, this is the date of the newest stored message instead.
        """
        self._saved_ms = 0

    @property
    def _time_ms(self) -> int:
        return self._stream.position.time_ms

    @property
    def _is_congested(self) -> bool:
        """Whether late chats occupy all connections. Telegram then delivers the oldest first."""
        return len(self._late_chats) >= CONNECTIONS

    @property
    def _is_postponing(self) -> bool:
        """Whether Redis or the database is down. Updates that need neither are still accepted."""
        return self._clock.now_ms() < self._postponed_ms + TRANSIT_MS

    async def record_status(self, info: WebhookInfo, asked_ms: int) -> None:
        """Stop waiting if ``getWebhookInfo`` shows that there is nothing to retry.

        Raises:
            REDIS_ERRORS: If Redis is unavailable.
        """
        if info.pending_update_count >= NEARLY_FULL:
            self._stream.lost_presses.restart_all_drafts()
        self._has_pending = bool(info.pending_update_count)
        self._record_error(info)
        if self._has_pending:
            self._silences = [each for each in self._silences if self._needs_wait(each, asked_ms)]
        else:
            await self._notice_long_silence()
            self._silences = [each for each in self._silences if each.end_ms > asked_ms]
            self._contact_ms = max(self._contact_ms, asked_ms)
            self._set_time(asked_ms, is_caught_up=True)
        self._advance(_IDLE_SAVE_MS)

    def record_unknown_status(self) -> None:
        """Assume that updates are pending, because ``getWebhookInfo`` has failed."""
        self._has_pending = True

    def _record_error(self, info: WebhookInfo) -> None:
        if info.last_error_date not in {None, self._error_date}:
            self._failed_ms = self._clock.now_ms()  # Telegram's clock may differ from ours
        self._error_date = info.last_error_date

    def _needs_wait(self, silence: _Silence, asked_ms: int) -> bool:
        """Return whether an update that was sent in a silence may still be pending."""
        has_failed = self._failed_ms > silence.start_ms
        if has_failed and self._error_date is not None:  # a restart clears it, and the backoff
            return True
        arrived_ms = silence.end_ms + (_RECONNECT_MS if has_failed else TRANSIT_MS)
        return asked_ms < arrived_ms or self._presses.may_remain(silence.end_ms)

    async def _notice_long_silence(self) -> None:
        """Adopt the stream time of other processes.

        If they had no contact with Telegram either, presses may have been lost.
        """
        now_ms = self._clock.now_ms()
        if max(self._contact_ms, self._stored_ms) >= now_ms - _IDLE_SILENCE_MS:
            return
        await self._stream.load()
        self._contact_ms = max(self._contact_ms, self._time_ms)
        if max(self._contact_ms, self._stored_ms) <= now_ms - _MAX_BACKOFF_MS:
            self._stream.lost_presses.restart_all_drafts()

    async def mark_presses(self, updates: Sequence[Json]) -> None:
        """Add the send time and the last loss to the presses among sanitized updates.

        Raises:
            REDIS_ERRORS: If Redis is unavailable.
        """
        await self._notice_long_silence()
        now_ms = self._clock.now_ms()
        for update in updates:
            if press := update.get("callback_query"):
                self._stream.lost_presses.mark([update], [update])
                if self._is_congested or self._suspects_outage(now_ms):
                    mark_if_late(press, max(self._time_ms, now_ms - PRESS_LIFETIME_MS), now_ms)

    def _suspects_outage(self, now_ms: int) -> bool:
        min_length_ms = _MIN_BACKOFF_MS if self._has_pending else _IDLE_SILENCE_MS
        return any(each.length_ms >= min_length_ms for each in self._list_silences(now_ms))

    def _list_silences(self, now_ms: int) -> list[_Silence]:
        """Return the silences that hold the stream time back, if an HTTP request arrives now."""
        silences = [each for each in self._silences if each.retried_ms > now_ms]
        if now_ms - self._contact_ms >= _MIN_BACKOFF_MS:
            silences.append(_Silence(self._contact_ms, now_ms))
        return silences

    def record_postponed(self) -> None:
        """Record that Telegram must redeliver updates."""
        self._postponed_ms = self._clock.now_ms()
        self._has_pending = True

    async def record_dropped(self) -> None:
        """Record that an HTTP request has delivered an update from a blocked group.

        Raises:
            REDIS_ERRORS: If Redis is unavailable.
        """
        if not self._is_postponing:
            await self._notice_long_silence()
            self._follow_post()

    def record_stored(self, updates: Sequence[Json]) -> None:
        """Record that updates have arrived, and give late chats their own time. Doesn't block."""
        now_ms = self._clock.now_ms()
        self._stored_ms = now_ms
        for update in updates:
            if message := update.get("message"):
                sent_ms = UpdateMetadata.read(message).sent_ms
                self._newest_ms = max(self._newest_ms, sent_ms or now_ms)
                if sent_ms and (tg_chat_id := find_chat_id(update)):
                    self._late_chats[tg_chat_id] = None
                    services = self._services
                    saving = save_chat_watermark(
                        services.redis, services.clock, tg_chat_id, sent_ms
                    )
                    services.background.spawn(saving)
        self._presses.record_stored(updates, len(self._late_chats))
        if not self._is_postponing:
            self._follow_post()

    def _follow_post(self) -> None:
        now_ms = self._clock.now_ms()
        self._silences = self._list_silences(now_ms)
        self._contact_ms = now_ms
        self._reached_ms = self._newest_ms if self._is_congested else now_ms
        self._advance(_BUSY_SAVE_MS)

    def _advance(self, save_interval_ms: int) -> None:
        """Move the stream time to the last HTTP request, unless a silence still holds it back."""
        now_ms = self._clock.now_ms()
        starts_ms = [each.start_ms for each in self._silences if each.retried_ms > now_ms]
        self._set_time(min([self._reached_ms, *starts_ms]) - TRANSIT_MS, is_caught_up=False)
        if self._time_ms >= self._saved_ms + save_interval_ms:
            self._saved_ms = self._time_ms
            self._stream.save()

    def _set_time(self, time_ms: int, *, is_caught_up: bool) -> None:
        if time_ms > self._time_ms:
            self._stream.position = self._stream.position._replace(time_ms=time_ms)
        self._watermark.record(self._time_ms, is_caught_up=is_caught_up)
