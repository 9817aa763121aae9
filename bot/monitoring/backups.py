"""Keeps the time and the size of the last backup in Redis."""

from typing import Any

from rich import filesize

from bot.texts.render import Renderer
from engine import redis_keys
from engine.lanes import RedisClient


async def record_backup(redis: RedisClient, size_bytes: int) -> None:
    """Replace the record of the last backup. Its time is now, by the clock of Redis."""
    now_s, _ = await redis.time()
    await redis.hset(
        redis_keys.LAST_BACKUP, mapping={"made_ms": now_s * 1_000, "size_bytes": size_bytes}
    )


async def describe_last_backup(redis: RedisClient, now_ms: int) -> str:
    """Return the last backup's age and size in English, or advice if none is recorded."""
    backup: Any = await redis.hgetall(redis_keys.LAST_BACKUP)
    if not backup:
        return "No backup yet. See docs/runbook.md#back-up-and-restore"
    age = Renderer().render_duration(now_ms - int(backup[b"made_ms"]))
    size = filesize.decimal(int(backup[b"size_bytes"]))
    return f"Last backup: {age} ago, {size}."
