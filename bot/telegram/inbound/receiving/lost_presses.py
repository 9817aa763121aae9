"""Notices lost button presses, so that a player's other presses don't form a different guess.

Telegram discards a press after 150 seconds, which leaves a gap in the update IDs. Nothing shows
whose press it was, so a gap restarts every draft. A shed press restarts only those of its sender.
"""

from collections import ChainMap
from collections.abc import Mapping, Sequence
from typing import Final

from cachetools import TTLCache

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.envelopes import LAST_LOSS
from engine import redis_keys
from engine.lanes import write_even_if_full
from engine.redis_keys import DRAFT_TTL_S
from engine.service.core.context import Services

_ANYBODY: Final = 0


class LostPresses:
    """Follows the update IDs of polls. Redis keeps the position for the next poller.

    A *loss* is the ID of a missing update. Losses are keyed by the user ID that they concern.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._last_update_id = 0
        self._losses = TTLCache[int, int](10_000, DRAFT_TTL_S)

    async def mark(self, polled: Sequence[Json], kept: Sequence[Json]) -> dict[int, int]:
        """Set ``LAST_LOSS`` on each kept press that follows a loss, and return the new losses.

        Raises:
            REDIS_ERRORS: If Redis is unavailable.
        """
        if polled and polled[0]["update_id"] != self._last_update_id + 1:
            await self._load()  # another process may have received the updates in between
        kept_by_id = {update.get("update_id"): update for update in kept}
        new: dict[int, int] = {}
        losses = ChainMap(new, self._losses)
        previous_id = self._last_update_id
        for update in polled:
            update_id = update["update_id"]
            if previous_id and update_id > previous_id + 1:
                new[_ANYBODY] = update_id - 1
            previous_id = update_id
            match update, kept_by_id.get(update_id):
                case {"callback_query": {"from": {"id": int(tg_user_id)}}}, None:
                    new[tg_user_id] = update_id
                case _, {"callback_query": {"from": {"id": int(tg_user_id)}} as press}:
                    if loss := max(losses.get(_ANYBODY, 0), losses.get(tg_user_id, 0)):
                        press[LAST_LOSS] = loss
        return new

    def advance(self, last_update_id: int, losses: Mapping[int, int]) -> None:
        """Save the last update ID and the result of ``mark`` for a stored poll. Doesn't block."""
        self._last_update_id = last_update_id
        self._losses.update(losses)
        self._services.background.spawn(self._save(last_update_id, losses.get(_ANYBODY)))

    async def _save(self, last_update_id: int, loss: int | None) -> None:
        redis = self._services.redis
        if loss is not None:
            await write_even_if_full(redis, "SET", redis_keys.LAST_LOSS, loss, "EX", DRAFT_TTL_S)
        await write_even_if_full(redis, "SET", redis_keys.LAST_UPDATE, last_update_id)

    async def _load(self) -> None:
        saved = await self._services.redis.mget(redis_keys.LAST_UPDATE, redis_keys.LAST_LOSS)
        last_update_id, loss = map(_parse_id, saved)
        self._last_update_id = max(self._last_update_id, last_update_id)
        if loss > self._losses.get(_ANYBODY, 0):
            self._losses[_ANYBODY] = loss


def _parse_id(saved: bytes | str | None) -> int:
    """Return 0 for a missing or damaged value, which must not stop polling."""
    return int(saved) if saved and saved.isdigit() else 0
