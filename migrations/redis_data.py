"""Upgrades the data that version 0.1 kept in Redis. Alembic reaches only the database."""

from typing import Any

from sqlalchemy import select

from engine import redis_keys
from engine.lanes import RedisClient
from engine.service.core.heartbeat import write_even_if_full
from engine.store.bans import save_departure
from engine.store.database import Database
from engine.store.tables import chats


async def upgrade_redis_data(redis: RedisClient, database: Database) -> None:
    """Move the old keys that players would miss, and delete other old user data. Idempotent."""
    async for found in redis.scan_iter(f"{redis_keys.PREFIX}*", count=10_000):
        key = found.decode()
        match key.removeprefix(redis_keys.PREFIX).split(":"):
            case ["departures", account_ref]:
                await _save_departures(redis, database, key, int(account_ref))
            case ["board", chat_ref, thread]:
                await _copy(redis, key, redis_keys.newest_board(int(chat_ref), int(thread)))
            case ["comments", chat_ref, thread]:
                await _copy(redis, key, redis_keys.commented_post(int(chat_ref), int(thread)))
            case ["played", account_hash]:
                await _copy(redis, key, redis_keys.deleted_daily(account_hash))
            case ["languages" | "newest" | "draft" | "drafts" | "missed", *_]:
                pass  # only deleted, because /deleteme no longer finds them
            case _:
                continue
        await redis.delete(key)


async def _save_departures(
    redis: RedisClient, database: Database, key: str, account_ref: int
) -> None:
    """``key`` is a sorted set of the chats that the player has left, by time."""
    departures: Any = await redis.zrange(key, 0, -1, withscores=True)
    left_ms = {chat.decode(): int(time_ms) for chat, time_ms in departures}
    async with database.transaction() as sql:
        known = await sql.execute(select(chats.c.id).where(chats.c.id.in_(left_ms)))
        for chat in known.scalars().all():
            await save_departure(sql, chat, account_ref, left_ms[chat])


async def _copy(redis: RedisClient, old_key: str, new_key: str) -> None:
    """Copy a number with its TTL, unless there is a newer one. RENAME cannot change the slot."""
    number: Any = await redis.get(old_key)
    ttl_ms = await redis.pttl(old_key)
    if ttl_ms > 0:  # otherwise it has expired, or another process has moved it
        await write_even_if_full(redis, "SET", new_key, int(number), "PX", ttl_ms, "NX")
