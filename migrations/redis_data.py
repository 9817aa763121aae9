"""Upgrades the data that version 0.1 kept in Redis. Alembic reaches only the database."""

from typing import Any, Final

from sqlalchemy import select

from engine.lanes import RedisClient
from engine.redis_keys import PREFIX
from engine.store.bans import save_departure
from engine.store.database import Database
from engine.store.tables import chats

_LANGUAGES: Final = f"{PREFIX}languages"
"""Hash: a copy of the chosen languages, by account ID."""
_DEPARTURES: Final = f"{PREFIX}departures:"
"""Followed by an account ID. Sorted set: the chats that the player has left, by time."""


async def upgrade_redis_data(redis: RedisClient, database: Database) -> None:
    """Move departures into the database, and delete the copy of the languages. Idempotent."""
    await redis.delete(_LANGUAGES)
    async for key in redis.scan_iter(f"{_DEPARTURES}*", count=10_000):
        account_ref = int(key.decode().removeprefix(_DEPARTURES))
        departures: Any = await redis.zrange(key, 0, -1, withscores=True)
        left_ms = {chat.decode(): int(time_ms) for chat, time_ms in departures}
        async with database.transaction() as sql:
            known = await sql.execute(select(chats.c.id).where(chats.c.id.in_(left_ms)))
            for chat in known.scalars().all():
                await save_departure(sql, chat, account_ref, left_ms[chat])
        await redis.delete(key)
