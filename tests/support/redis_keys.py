"""Reads everything that Redis holds."""

from typing import Any

from bot.backup.redis_dump import dump_key, load_reader
from engine.lanes import connect


async def dump_redis(redis_url: str) -> list[list[Any]]:
    """Return the commands that restore all keys, without their TTLs. The data must be UTF-8."""
    commands = []
    async with connect(redis_url) as redis:
        reader = await load_reader(redis)
        for key in sorted([key async for key in redis.scan_iter()]):
            commands += [words async for words in dump_key(reader, key.decode("latin-1"))]
    kept = [words for words in commands if words[0] != "PEXPIREAT"]
    return [[word.encode("latin-1").decode() for word in words] for words in kept]
