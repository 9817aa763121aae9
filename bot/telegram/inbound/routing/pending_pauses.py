"""Tracks the chats in which a /pause or /resume has been queued, but may not have run yet."""

from collections.abc import Iterable

from cachetools import LRUCache
from throttled import per_sec

from bot.quotas import build_limiter
from bot.telegram.inbound.parsing.envelopes import Envelope
from engine.service.core import updates
from engine.service.core.context import Services


class PendingPauses:
    """Knows only about the commands that this process has queued."""

    def __init__(self, services: Services) -> None:
        self._queues = services.updates
        self._is_resuming = LRUCache[int, bool](10_000)
        """Whether a /resume is among the pending commands, by chat ID."""
        self._diversions = build_limiter(per_sec(2, burst=100))

    def __contains__(self, tg_chat_id: int) -> bool:
        return tg_chat_id in self._is_resuming

    def is_resuming(self, tg_chat_id: int) -> bool:
        """Return whether a /resume is pending in a chat."""
        return self._is_resuming.get(tg_chat_id, False)

    def add(self, commands: Iterable[Envelope]) -> None:
        """Record the admin commands that were added to the urgent groups."""
        for command in commands:
            if command.changes_pause:
                tg_chat_id = command.tg_chat_id
                self._is_resuming[tg_chat_id] = self.is_resuming(tg_chat_id) or command.ends_pause

    async def forget_handled(self, envelopes: Iterable[Envelope]) -> None:
        """Forget the chats of a batch whose urgent group is empty. Usually does no I/O.

        Call this before the fast path reads the rooms. A command leaves the queue only after its
        commit, so a guess then finds either the command pending or the room changed.
        """
        for tg_chat_id in {each.tg_chat_id for each in envelopes} & self._is_resuming.keys():
            group = updates.urgent_group_of_chat(tg_chat_id)
            depth = await self._queues.of(group).inspector.depth(group)
            if not depth.total:
                self._is_resuming.pop(tg_chat_id, None)

    def try_divert(self, tg_chat_id: int) -> bool:
        """Return whether a valid guess must leave the fast path, to wait for a pending command.

        This is rate-limited, because a flood would cost several times as much in the update queue.
        """
        return tg_chat_id in self and not self._diversions.limit(str(tg_chat_id)).limited
