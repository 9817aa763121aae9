"""Remembers which players have left a chat, so that every process can refuse them at once."""

from typing import Final

from engine import redis_keys
from engine.ids import ChatId
from engine.service.core.context import Services
from engine.store.players import find_player
from engine.store.rooms import find_chat_id

_RETENTION_MS: Final = 30 * 86_400_000
"""A later departure renews the key's TTL, so /privacy promises twice this time."""


async def record_departure(services: Services, chat_ref: int, account_ref: int) -> None:
    """Store and publish a player's departure. Nothing is stored about people who never played."""
    async with services.database.reading() as sql:
        player = await find_player(sql, account_ref)
        chat = await find_chat_id(sql, chat_ref)
    if player is None or chat is None:
        return
    key = redis_keys.departures(account_ref)
    now_ms = services.clock.now_ms()
    async with services.redis.pipeline(transaction=False) as pipeline:
        pipeline.zadd(key, {chat: now_ms})
        pipeline.zremrangebyscore(key, 0, now_ms - _RETENTION_MS)
        pipeline.pexpire(key, _RETENTION_MS)
        await pipeline.execute()
    await services.redis.publish(redis_keys.DEPARTED_PLAYERS, player)


async def forget_departure(services: Services, chat_ref: int, account_ref: int) -> None:
    key = redis_keys.departures(account_ref)
    if not await services.redis.exists(key):
        return
    async with services.database.reading() as sql:
        chat = await find_chat_id(sql, chat_ref)
    if chat is not None:
        await services.redis.zrem(key, chat)


async def read_departure_ms(services: Services, chat: ChatId, account_ref: int) -> int | None:
    """Return when a player left a chat, or None if no departure is known."""
    left_ms = await services.redis.zscore(redis_keys.departures(account_ref), chat)
    return None if left_ms is None else int(left_ms)
