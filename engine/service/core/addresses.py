"""Decides whether and where a chat gets scheduled messages: game nights, digests and reminders.

Telegram reports neither a deleted topic, nor that a read-only group has become writable. So a
refused message never ends a schedule. The bot tries again at the next event, unless it has been
removed from the chat or an operator has blocked the chat. If a topic refuses a message, the message
goes to another topic.
"""

from typing import Final

from engine import redis_keys
from engine.game.model import Room
from engine.ids import ChatId
from engine.lanes import write_even_if_full
from engine.service.core.context import Services
from engine.service.core.work import UnitOfWork
from engine.store import addresses, rooms

_REFUSAL_MS: Final = 10 * 60_000
"""How long a topic is skipped after a refusal. That is enough time to try all other topics."""


async def find_room(work: UnitOfWork, chat_id: ChatId, thread_id: int | None) -> Room | None:
    """Return the room for a scheduled event, or None if the chat can't be addressed.

    ``thread_id`` is the topic that the event prefers in a forum. The room is not locked.
    """
    for location in await addresses.list_locations(work.sql, chat_id, thread_id):
        if location.has_topics and await _was_refused(work, chat_id, location.thread_id):
            continue
        room = await rooms.find(work.sql, location)
        return room or await rooms.lock_at(work.sql, location, work.services.ids.mint)
    return None


async def _was_refused(work: UnitOfWork, chat_id: ChatId, thread_id: int) -> bool:
    refused_ms = await work.services.redis.get(redis_keys.refused_topic(chat_id, thread_id))
    return refused_ms is not None and work.now_ms < int(refused_ms) + _REFUSAL_MS


async def record_refusal(services: Services, room: Room) -> None:
    """Skip a closed or deleted topic for a while."""
    key = redis_keys.refused_topic(room.chat_id, room.thread_id)
    await write_even_if_full(services.redis, "SET", key, services.clock.now_ms(), "PX", _REFUSAL_MS)
