"""Updates for the bot, kept until it has acknowledged them."""

import asyncio
from collections.abc import Callable, Container, Iterable
from itertools import islice, takewhile
from typing import Final

from testbed.fake_telegram.chats import ids
from testbed.fake_telegram.errors import ApiError
from testbed.fake_telegram.text import Json
from testbed.fake_telegram.webhook import Webhook

_ONLY_ON_REQUEST: Final = frozenset({"chat_member"})
_OTHER_POLL: Final = (
    "terminated by other getUpdates request; make sure that only one bot instance is running"
)


class UpdateQueue:
    """Unacknowledged updates in the order of their ids.

    Attributes:
        next_id: the id of the next update; after an idle week Telegram picks a random one.
        webhook: where updates are posted to, if the bot wants that.
        on_delivery: called with each update when a poll returns it or its post begins.
        on_poll: called with the updates that a poll returns, and the limit that it asked for.
    """

    def __init__(self) -> None:
        self.next_id = next(ids)
        self.webhook: Webhook | None = None
        self.on_delivery: Callable[[Json], None] = lambda _: None
        self.on_poll: Callable[[list[Json], int], None] = lambda *_: None
        self._updates: dict[int, Json] = {}
        self._kinds: frozenset[str] = frozenset()
        self._waiting_poll: asyncio.Future[None] | None = None

    def __len__(self) -> int:
        return len(self._updates)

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
        self._updates[self.next_id] = update
        self.next_id += 1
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
        self.end_poll(_OTHER_POLL)
        before = takewhile(lambda update_id: update_id < offset, self._updates)
        for update_id in list(self._updates)[:offset] if offset < 0 else list(before):
            del self._updates[update_id]
        if not self._updates and timeout_ms:
            waiting = self._waiting_poll = asyncio.get_running_loop().create_future()
            try:
                await asyncio.wait({waiting}, timeout=timeout_ms / 1_000)
                if waiting.done():
                    waiting.result()
            finally:
                waiting.cancel()
        updates = list(islice(self._updates.values(), limit))
        for update in updates:
            self.report_delivery(update)
        self.on_poll(updates, limit)
        return updates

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
        if self.webhook is not None:
            self.webhook.keep_only(self._updates)
        return dropped

    def end_poll(self, reason: str) -> None:
        """Interrupt a pending long poll with a 409."""
        if self._waiting_poll is not None and not self._waiting_poll.done():
            self._waiting_poll.set_exception(ApiError(409, f"Conflict: {reason}"))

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
        while self._updates:  # noqa: ASYNC110 - an event would add overhead to each update
            await asyncio.sleep(0.002)
