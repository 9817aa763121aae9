"""Notices lost button presses, so that a player's other presses don't form a different guess.

Telegram discards a press after 150 seconds, or if its queue is full. Nothing shows whose press it
was, so such a loss clears every player's draft. If we drop a press ourselves, only its sender's
draft in that chat is cleared.
"""

from collections import ChainMap
from collections.abc import Mapping, Sequence
from typing import Final

from cachetools import TTLCache

from bot.telegram.client.api import Json
from engine import redis_keys
from engine.lanes import write_even_if_full
from engine.redis_keys import DRAFT_TTL_S
from engine.service.core.context import Services
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.raw_updates import find_chat_id, find_sender_id

NEARLY_FULL: Final = 90_000
"""Telegram holds at most 100,000 updates. Any further update is lost without a gap in the IDs."""

type _Presser = tuple[int, int]
"""A Telegram chat ID and user ID."""
type Losses = Mapping[_Presser, int]
"""When the latest loss was noticed, as a ``QueueClock.now_ms`` timestamp."""

_ANYBODY: Final = (0, 0)


class LostPresses:
    """Remembers lost presses for as long as drafts last.

    A loss that may concern any player is shared with the other processes through Redis.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._losses = TTLCache[_Presser, int](10_000, DRAFT_TTL_S)
        self._latest_ms = 0
        self._crowded_ids = range(0)
        """The updates that entered Telegram's queue while it was nearly full."""

    def record_backlog(self, oldest_id: int, pending: int) -> None:
        """Record how many updates Telegram holds for polling, and the ID of the first."""
        if pending < NEARLY_FULL:
            return
        next_id = oldest_id + pending
        known = self._crowded_ids
        if known.stop <= oldest_id:
            known = range(next_id, next_id)
        self._crowded_ids = range(min(known.start, next_id), max(known.stop, next_id + 1))

    def mark(self, received: Sequence[Json], kept: Sequence[Json], previous_id: int = 0) -> Losses:
        """Set ``last_loss_ms`` on each kept press that follows a loss, and return the new losses.

        ``previous_id`` is the ID of the update before ``received``, or 0 if that is unknown.
        """
        kept_by_id = {update.get("update_id", 0): update for update in kept}
        new: dict[_Presser, int] = {}
        losses = ChainMap(new, self._losses)
        for update in received:
            update_id = update.get("update_id", 0)
            if (previous_id and update_id > previous_id + 1) or update_id in self._crowded_ids:
                new[_ANYBODY] = self._date_loss()
            previous_id = update_id
            presser = _find_presser(update)
            if presser is None:
                continue
            if update_id not in kept_by_id:
                new[presser] = self._date_loss()
            elif loss_ms := max(losses.get(_ANYBODY, 0), losses.get(presser, 0)):
                press = kept_by_id[update_id].get("callback_query", {})
                UpdateMetadata(last_loss_ms=loss_ms).add_to(press)
        return new

    def _date_loss(self) -> int:
        """Return the current time, but never the same value twice, so that each loss is new."""
        self._latest_ms = max(self._services.clock.now_ms(), self._latest_ms + 1)
        return self._latest_ms

    def restart_all_drafts(self) -> None:
        """Record a lost press that may have been any player's. Doesn't block."""
        self.add({_ANYBODY: self._date_loss()})

    def add(self, losses: Losses) -> None:
        """Remember the result of ``mark``, once its updates are stored. Doesn't block."""
        self._losses.update(losses)
        if _ANYBODY in losses:
            self._services.background.spawn(self._save(losses[_ANYBODY]))

    async def _save(self, loss_ms: int) -> None:
        redis = self._services.redis
        await write_even_if_full(redis, "SET", redis_keys.LAST_LOSS, loss_ms, "EX", DRAFT_TTL_S)

    def load(self, loss_ms: int) -> None:
        """Adopt a loss that another process has saved."""
        self._latest_ms = max(self._latest_ms, loss_ms)
        if loss_ms > self._losses.get(_ANYBODY, 0):
            self._losses[_ANYBODY] = loss_ms


def _find_presser(update: Json) -> _Presser | None:
    if "callback_query" not in update:
        return None
    tg_chat_id = find_chat_id(update)
    tg_user_id = find_sender_id(update["callback_query"])
    if tg_chat_id is None or tg_user_id is None:
        return None
    return tg_chat_id, tg_user_id
