"""The stream time of a webhook, where only the updates of one *source* arrive in order.

A source is the messages of a chat, or the presses of a user. Telegram posts the next update of a
source as soon as it has the response to the last one. So unless posts fail or all connections are
busy, a silent source has nothing pending, and only the chats whose updates arrive late are behind.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final, NamedTuple

from cachetools import TTLCache
from telegram import WebhookInfo

from bot.telegram.client.api import Json
from bot.telegram.inbound.routing.inbox import Inbox
from bot.telegram.inbound.routing.lost_presses import NEARLY_FULL
from bot.telegram.inbound.routing.stream import PRESS_LIFETIME_MS, mark_if_late
from engine.service.core.context import Services
from engine.service.core.traffic import locate_update
from engine.service.core.update_metadata import UpdateMetadata
from engine.service.core.watermark import save_chat_watermark

CONNECTIONS: Final = 100
CHECK_S: Final = 4
"""The interval for checking the delivery status while nothing is pending. Deadlines wait for it."""
_TRANSIT_MS: Final = 3_000
"""How long a post may be on its way."""
_MAX_BACKOFF_MS: Final = 120_000
"""After a failure, Telegram waits about as long as the post has been failing, up to this limit.

It discards a press at the first failure after this long, because the retry would be too late.
"""

type _Source = tuple[str, int]


class _Arrival(NamedTuple):
    """The latest update of a source. ``sent_ms`` is None if it has arrived promptly."""

    tg_chat_id: int
    sent_ms: int | None


class WebhookTime:
    """Advances the common watermark, holds back those of late chats, and dates presses."""

    def __init__(self, services: Services, inbox: Inbox) -> None:
        self._services = services
        self._watermark = inbox.watermark
        self._stream = inbox.stream
        self._arrivals = TTLCache[_Source, _Arrival](CONNECTIONS, _TRANSIT_MS, self._now_ms)
        self._newest_ms = 0
        """When the newest stored update was sent."""
        self._contact_ms = 0
        """When an update was last stored, or none was pending."""
        self._saved_ms = 0
        self._is_flowing = False
        self._error_date: datetime | None = None
        self._backoff_ends_ms = 0

    def _now_ms(self) -> int:
        return self._services.clock.now_ms()

    @property
    def _time_ms(self) -> int:
        return self._stream.position.time_ms

    @property
    def _is_prompt(self) -> bool:
        """Whether a recent check has found that new updates are posted immediately."""
        max_age_ms = CHECK_S * 1_000 + 2 * _TRANSIT_MS
        return self._is_flowing and self._now_ms() - self._time_ms <= max_age_ms

    async def record_status(self, info: WebhookInfo, asked_ms: int) -> None:
        """Advance the common watermark as far as the response to ``getWebhookInfo`` allows."""
        pending = info.pending_update_count
        if pending >= NEARLY_FULL:
            self._stream.lost_presses.restart_all_drafts()
        self._record_error(info.last_error_date)
        was_flowing = self._is_flowing
        self._is_flowing = False
        if not pending:
            await self._notice_silence()
            self._contact_ms = asked_ms
            self._backoff_ends_ms = 0
            self._arrivals.clear()
            self._is_flowing = True
            self._advance(asked_ms, is_caught_up=True)
        elif self._arrivals and asked_ms >= self._backoff_ends_ms:
            self._is_flowing = pending <= CONNECTIONS or len(self._arrivals) < CONNECTIONS
            # Sources that wait for a connection get it in the order of their dates. The last ones
            # may still be on their way when the wait has just ended.
            reached_ms = asked_ms if was_flowing and self._is_flowing else self._newest_ms
            self._advance(reached_ms - _TRANSIT_MS, is_caught_up=False)

    def _record_error(self, error_date: datetime | None) -> None:
        """Telegram doesn't say whose post has failed, so all chats wait until it is retried."""
        if error_date is None:  # deleting the webhook has reset the backoff
            self._backoff_ends_ms = 0
        elif error_date != self._error_date:
            now_ms = self._now_ms()
            backoff_ms = min(now_ms - self._time_ms, _MAX_BACKOFF_MS)
            self._backoff_ends_ms = now_ms + backoff_ms + _TRANSIT_MS
        self._error_date = error_date

    def _advance(self, time_ms: int, *, is_caught_up: bool) -> None:
        time_ms = max(time_ms, self._time_ms)
        self._stream.position = self._stream.position._replace(time_ms=time_ms)
        self._watermark.record(time_ms, is_caught_up=is_caught_up)

    async def _notice_silence(self) -> None:
        """Assume that presses were lost if no process has got through to Telegram for long."""
        lost_before_ms = self._now_ms() - _MAX_BACKOFF_MS
        if self._contact_ms <= lost_before_ms:
            await self._stream.load()
            if self._time_ms <= lost_before_ms:
                self._stream.lost_presses.restart_all_drafts()

    async def mark_presses(self, updates: Sequence[Json]) -> None:
        """Add the send time and the last loss to the presses among sanitized updates.

        Raises:
            REDIS_ERRORS: If Redis is unavailable.
        """
        await self._notice_silence()
        now_ms = self._now_ms()
        common_ms = now_ms if self._is_prompt else self._time_ms
        for update in updates:
            if press := update.get("callback_query"):
                self._stream.lost_presses.mark([update], [update])
                previous = self._arrivals.get(_find_source(update))
                sent_ms = (previous and previous.sent_ms) or common_ms
                mark_if_late(press, max(sent_ms, now_ms - PRESS_LIFETIME_MS), now_ms)

    def record_postponed(self) -> None:
        """Stop the time, because Telegram must redeliver updates."""
        self._is_flowing = False

    def record_stored(self, updates: Sequence[Json]) -> None:
        """Give a chat its own watermark, unless the common one is right for it. Doesn't block."""
        now_ms = self._now_ms()
        self._contact_ms = now_ms
        if self._saved_ms != self._time_ms:  # only with traffic, so an idle bot spares the disk
            self._saved_ms = self._time_ms
            self._stream.save()
        tg_chat_ids = set()
        for update in updates:
            tg_chat_id, _thread_id = locate_update(update) or (0, 0)
            content = update.get("message") or update.get("callback_query", {})
            sent_ms = UpdateMetadata.read(content).sent_ms
            self._arrivals[_find_source(update)] = _Arrival(tg_chat_id, sent_ms)
            if not content:
                continue
            self._newest_ms = max(self._newest_ms, sent_ms or now_ms)
            if sent_ms or not self._is_prompt:
                tg_chat_ids.add(tg_chat_id)
        for tg_chat_id in tg_chat_ids:
            saving = save_chat_watermark(self._services, tg_chat_id, self._find_time(tg_chat_id))
            self._services.background.spawn(saving)

    def _find_time(self, tg_chat_id: int) -> int:
        """Return the stream time of a chat, which is that of its slowest source."""
        now_ms = self._now_ms()
        in_chat = [each for each in self._arrivals.values() if each.tg_chat_id == tg_chat_id]
        times_ms = [each.sent_ms or now_ms for each in in_chat]
        if not self._is_flowing:  # a press of this chat may still be waiting for its retry
            times_ms.append(max(self._time_ms, now_ms - PRESS_LIFETIME_MS))
        return min(times_ms, default=now_ms)


def _find_source(update: Json) -> _Source:
    if press := update.get("callback_query"):
        return "presses", press["from"].get("id", 0)
    tg_chat_id, _thread_id = locate_update(update) or (0, 0)
    return "messages" if "message" in update else "members", tg_chat_id
