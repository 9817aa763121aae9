"""Updates for the bot, kept until it has acknowledged them.

The limits follow ``Client.cpp`` of the official Bot API server 10.0, except that its queue is also
limited to 128 MiB: https://github.com/tdlib/telegram-bot-api
"""

import asyncio
import math
import time
from collections import defaultdict, deque
from collections.abc import Callable, Container, Iterable
from itertools import islice, takewhile
from typing import Final, NamedTuple, NoReturn

from testbed.fake_telegram.chats import ids, unix_ms
from testbed.fake_telegram.errors import ApiError
from testbed.fake_telegram.text import Json
from testbed.fake_telegram.webhook import Webhook

_ONLY_ON_REQUEST: Final = frozenset({"chat_member"})
_MAX_PENDING: Final = 100_000
_MAX_POLL_BYTES: Final = 4 * 2**20
_BYTES_PER_UPDATE: Final = 50
"""What the server allows for the ID and the punctuation around an update."""
_PRESS_LIFETIME_MS: Final = 150_000
_LIFETIME_MS: Final = 86_400_000
_QUICK_REPEAT_S: Final = 0.5
_OTHER_POLL: Final = (
    "terminated by other getUpdates request; make sure that only one bot instance is running"
)


class _Expiry(NamedTuple):
    update_id: int
    at_ms: int


class UpdateQueue:
    """Unacknowledged updates in the order of their ids.

    A button press is discarded after 150 seconds, and any other update after 24 hours. A poll ends
    before the first update that doesn't fit into 4 MiB.

    Attributes:
        next_id: the id of the next update; after an idle week Telegram picks a random one.
        webhook: where updates are posted to, if the bot wants that.
        on_delivery: called with each update when a poll returns it or its post begins.
        on_poll: called with the updates that a poll returns, and the limit that it asked for.
        throttle_s: how long the server slows down a repeated poll or a frequent 409 response.
    """

    def __init__(self, measure_bytes: Callable[[Json], int]) -> None:
        self._measure_bytes = measure_bytes
        self.next_id = next(ids)
        self.webhook: Webhook | None = None
        self.on_delivery: Callable[[Json], None] = lambda _: None
        self.on_poll: Callable[[list[Json], int], None] = lambda *_: None
        self._updates: dict[int, Json] = {}
        self._expiries_by_kind: defaultdict[str, deque[_Expiry]] = defaultdict(deque)
        self._kinds: frozenset[str] = frozenset()
        self._waiting_poll: asyncio.Future[str | None] | None = None
        self.throttle_s = 3.0
        self._last_offset = 0
        self._last_poll_s = self._last_conflict_s = -math.inf

    def __len__(self) -> int:
        self._drop_expired()
        return len(self._updates)

    def is_pending(self, update: Json) -> bool:
        """Whether an update is neither acknowledged nor discarded."""
        self._drop_expired()
        return update["update_id"] in self._updates

    def _drop_expired(self) -> None:
        now_ms = unix_ms()
        for expiries in self._expiries_by_kind.values():
            while expiries:
                oldest = expiries[0]
                if oldest.at_ms > now_ms and oldest.update_id in self._updates:
                    break
                self._updates.pop(oldest.update_id, None)
                expiries.popleft()

    @property
    def is_polled(self) -> bool:
        """Whether a long poll is waiting for updates."""
        return self._waiting_poll is not None and not self._waiting_poll.done()

    def allow(self, kinds: Iterable[str]) -> None:
        """Offer only these kinds of updates. An empty list means the default kinds."""
        self._kinds = frozenset(kinds)

    async def add(self, kind: str, content: Json) -> Json:
        """Queue and return an update. Return an empty one if its kind is not allowed."""
        if kind not in self._kinds if self._kinds else kind in _ONLY_ON_REQUEST:
            return {}
        update = {"update_id": self.next_id, kind: content}
        if len(self) >= _MAX_PENDING:
            return update  # the sender can't tell that it was discarded, and the bot sees no gap
        self.next_id += 1
        self._updates[self.next_id - 1] = update
        lifetime_ms = _PRESS_LIFETIME_MS if kind == "callback_query" else _LIFETIME_MS
        self._expiries_by_kind[kind].append(_Expiry(self.next_id - 1, unix_ms() + lifetime_ms))
        if self.webhook is not None:
            self.webhook.push(update)
        elif self._waiting_poll is not None and not self._waiting_poll.done():
            self._waiting_poll.set_result(None)
        await asyncio.sleep(0)  # yield to a bot on the same event loop
        return update

    async def poll(self, offset: int, limit: int, timeout_ms: int) -> list[Json]:
        """Acknowledge the updates before ``offset``, and return or wait for the next ones.

        A negative offset counts from the end of the queue.

        Raises:
            ApiError: 409, as another poll began or a webhook was set.
        """
        repeated_after_s = time.monotonic() - self._last_poll_s
        if offset == self._last_offset and repeated_after_s < _QUICK_REPEAT_S:
            limit = 1
        if offset == self._last_offset and repeated_after_s < self.throttle_s:
            timeout_ms = max(timeout_ms, round(self.throttle_s * 1_000))
        self._last_offset = offset
        self._last_poll_s = time.monotonic()
        self.end_poll(_OTHER_POLL)
        self._drop_expired()
        before = takewhile(lambda update_id: update_id < offset, self._updates)
        for update_id in list(self._updates)[:offset] if offset < 0 else list(before):
            del self._updates[update_id]
        if not self._updates and timeout_ms:
            waiting = self._waiting_poll = asyncio.get_running_loop().create_future()
            try:
                await asyncio.wait({waiting}, timeout=timeout_ms / 1_000)
                if waiting.done() and (conflict := waiting.result()):
                    await self.raise_conflict(conflict)
            finally:
                waiting.cancel()
        updates = self._cut(islice(self._updates.values(), limit))
        for update in updates:
            self.report_delivery(update)
        self.on_poll(updates, limit)
        return updates

    def _cut(self, updates: Iterable[Json]) -> list[Json]:
        kept = []
        left_bytes = _MAX_POLL_BYTES
        for update in updates:
            left_bytes -= self._measure_bytes(update) + _BYTES_PER_UPDATE
            if left_bytes <= 0:
                break
            kept.append(update)
        return kept

    def report_delivery(self, update: Json) -> None:
        self.on_delivery(update)

    def drop_from(self, account_ids: Container[int]) -> set[int]:
        """Drop the unacknowledged updates of these accounts, and return their IDs."""
        dropped = set()
        for update in list(self._updates.values()):
            _, content = update.values()
            if content["from"]["id"] in account_ids:
                self.acknowledge(update)
                dropped.add(update["update_id"])
        return dropped

    def end_poll(self, reason: str) -> None:
        """Interrupt a pending long poll with a 409."""
        if self._waiting_poll is not None and not self._waiting_poll.done():
            self._waiting_poll.set_result(reason)

    async def raise_conflict(self, reason: str) -> NoReturn:
        """Fail a poll with a 409. Only one per ``throttle_s`` is sent without that delay."""
        if time.monotonic() < self._last_conflict_s + self.throttle_s:
            await asyncio.sleep(self.throttle_s)
        else:
            self._last_conflict_s = time.monotonic()
        raise ApiError(409, f"Conflict: {reason}")

    async def set_webhook(self, webhook: Webhook | None) -> None:
        """Deliver pending and future updates to ``webhook``. None removes the webhook."""
        self.end_poll("terminated by setWebhook request")
        if self.webhook is not None:
            await self.webhook.close()
        self.webhook = webhook
        if webhook is not None:
            for update in self._updates.values():
                webhook.push(update)

    def acknowledge(self, update: Json) -> None:
        """Forget an update."""
        self._updates.pop(update["update_id"], None)

    async def wait_until_acknowledged(self) -> None:
        """Return once the bot has acknowledged everything."""
        while self:  # noqa: ASYNC110 - an event would add overhead to each update
            await asyncio.sleep(0.002)
