"""Stores the time and size of the last backup in Redis."""

from typing import Any

from rich import filesize

from bot.texts.render import Renderer
from engine import redis_keys
from engine.lanes import RedisClient


async def record_backup(redis: RedisClient, size_bytes: int) -> None:
    """Record the size of a completed backup, timestamped with the Redis server time."""
    now_s, _ = await redis.time()
    await redis.hset(
        redis_keys.LAST_BACKUP, mapping={"made_ms": now_s * 1_000, "size_bytes": size_bytes}
    )


async def describe_last_backup(redis: RedisClient, now_ms: int) -> str:
    """Describe the age and size of the last backup, or link to the runbook if there is none."""
    backup: Any = await redis.hgetall(redis_keys.LAST_BACKUP)
    if not backup:
        return "No backup yet. See docs/backups.md#every-night"
    age = Renderer().render_duration(now_ms - int(backup[b"made_ms"]))
    size = filesize.decimal(int(backup[b"size_bytes"]))
    return f"Last backup: {age} ago, {size}."
