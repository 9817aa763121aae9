"""Remembers each group's card, and which cards are stale.

A card is a group's newest digest or answer to /today. It is edited as members solve the daily of
its date. Only Redis knows it, so scoring needs no statement and no lock for it.
"""

import json
from collections.abc import Collection
from typing import Any, Final, NamedTuple

from engine import redis_keys
from engine.game.days import DAY_MS
from engine.ids import ChatId
from engine.service.core.context import Services

_CARD_TTL_MS: Final = 2 * DAY_MS


class Card(NamedTuple):
    """A card's location. A group loses its card when it becomes a supergroup."""

    chat_ref: int
    message_id: int
    is_digest: bool


class StaleCard(NamedTuple):
    """A group whose standings of a day have changed. It may have no card for that day.

    With ``is_zone_change``, the card is edited even if ``day`` is no longer the group's date.
    """

    chat: ChatId
    day: int
    failed_edits: int = 0
    is_zone_change: bool = False


async def save_card(services: Services, chat: ChatId, day: int, card: Card) -> None:
    """Make a message the group's card for a day, in place of any earlier one."""
    await services.redis.set(redis_keys.card(chat, day), json.dumps(card), px=_CARD_TTL_MS)


async def find_card(services: Services, chat: ChatId, day: int) -> Card | None:
    """Return a group's card for a day, or None if it has none."""
    saved = await services.redis.get(redis_keys.card(chat, day))
    if not saved:
        return None
    *_, chat_ref, message_id, is_digest = json.loads(saved)  # 0.12.0 stored a room ID first
    return Card(chat_ref, message_id, is_digest)


async def forget_card(services: Services, chat: ChatId, day: int, card: Card) -> None:
    """Stop editing a card. If a newer card has replaced it, that one stays."""
    if await find_card(services, chat, day) == card:
        await services.redis.delete(redis_keys.card(chat, day))


async def mark_stale(services: Services, cards: Collection[StaleCard], delay_ms: int = 0) -> None:
    """Schedule edits with one command. An edit that is already scheduled keeps its time."""
    due_ms = services.clock.now_ms() + delay_ms
    times = {json.dumps(card): due_ms for card in cards}
    await services.redis.zadd(redis_keys.STALE_CARDS, times, nx=True)


async def take_stale(services: Services) -> StaleCard | None:
    """Remove and return the most overdue stale card, or None if no edit is due."""
    key = redis_keys.STALE_CARDS
    while True:
        due: Any = await services.redis.zrangebyscore(key, 0, services.clock.now_ms(), 0, 1)
        if not due:
            return None
        if await services.redis.zrem(key, due[0]):  # another worker may have been faster
            return StaleCard(*json.loads(due[0]))
