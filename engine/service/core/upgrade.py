"""Moves what version 0.4 kept in Redis to SQL. A migration can't, because it has no Redis."""

from typing import Final

from engine import redis_keys
from engine.game.messages import UNKNOWN_POST
from engine.lanes.server import read_keys
from engine.service.core.context import Services
from engine.store import rooms

_BATCH_SIZE: Final = 1_000


async def import_commented_posts(services: Services) -> None:
    """Copy the channel post of each room, once. Several processes may run this at the same time."""
    while True:
        async with services.database.reading() as sql:
            batch = await rooms.find_by_post(sql, UNKNOWN_POST, _BATCH_SIZE)
        if not batch:
            return
        room_ids = {redis_keys.commented_post(*room.location.key): room.id for room in batch}
        posts = await read_keys(services.redis, list(room_ids))
        async with services.database.autocommit() as sql:
            for key, post in posts.items():
                if post is not None:
                    await rooms.swap_post(sql, [room_ids[key]], UNKNOWN_POST, int(post))
            await rooms.swap_post(sql, room_ids.values(), UNKNOWN_POST, None)
