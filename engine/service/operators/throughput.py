"""Counts the guesses that all workers scored in the last minute.

Every few seconds a worker writes a bucket: a sorted set with its count for each room. Readers ask
only for the rooms that they show, since a bucket can have thousands of rooms.
"""

import asyncio
from collections import Counter
from dataclasses import dataclass
from typing import Any, Final

from engine import redis_keys
from engine.ids import RoomId
from engine.lanes import Stats
from engine.service.core.context import Services

_ALL: Final = "all"
"""The member of a bucket that counts the guesses of all its rooms."""
_WINDOW_MS: Final = 60_000


@dataclass(frozen=True, slots=True)
class ScoredCounts:
    """``total`` also counts the rooms that are not in ``by_room``."""

    total: int
    by_room: Counter[str]


async def record_scored_counts(services: Services) -> None:
    """Flush this process's counts of scored guesses to Redis."""
    scored = services.metrics.scored_by_room
    if not scored:
        return
    now_ms = services.clock.now_ms()
    key = redis_keys.throughput_bucket(services.ids.node, now_ms)
    bucket = {**scored, _ALL: scored.total()}
    scored.clear()
    async with services.redis.pipeline(transaction=False) as pipeline:
        pipeline.zadd(key, bucket)
        pipeline.pexpire(key, _WINDOW_MS)
        pipeline.zadd(redis_keys.THROUGHPUT_BUCKETS, {key: now_ms})
        pipeline.zremrangebyscore(redis_keys.THROUGHPUT_BUCKETS, 0, now_ms - _WINDOW_MS)
        pipeline.pexpire(redis_keys.THROUGHPUT_BUCKETS, _WINDOW_MS)
        await pipeline.execute()


async def read_scored_counts(services: Services, stats: Stats) -> ScoredCounts:
    """Count the guesses of the rooms that ``stats`` describes."""
    members = [group.id for group in stats.deepest] + [_ALL]
    keys = await _list_bucket_keys(services)
    readings = [services.redis.zmscore(key, members) for key in keys]
    buckets = await asyncio.gather(*readings)
    counts: Counter[str] = Counter()
    for bucket in buckets:
        for member, count in zip(members, bucket, strict=True):
            counts[member] += int(count or 0)
    total = counts.pop(_ALL, 0)
    return ScoredCounts(total, counts)


async def list_most_scored_rooms(services: Services, limit: int) -> list[RoomId]:
    keys = await _list_bucket_keys(services)
    readings = [services.redis.zrevrange(key, 0, limit, withscores=True) for key in keys]
    buckets: Any = await asyncio.gather(*readings)
    counts: Counter[str] = Counter()
    for bucket in buckets:
        for member, count in bucket:
            counts[member.decode()] += int(count)
    del counts[_ALL]
    return [RoomId(member) for member, _ in counts.most_common(limit)]


async def _list_bucket_keys(services: Services) -> list[bytes]:
    since_ms = services.clock.now_ms() - _WINDOW_MS
    keys: Any = await services.redis.zrangebyscore(redis_keys.THROUGHPUT_BUCKETS, since_ms, "+inf")
    return list(keys)
