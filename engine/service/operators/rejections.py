"""Sums the rejections of all processes for the console."""

import asyncio
from collections import Counter
from typing import Any, Final

from engine import redis_keys
from engine.service.core.context import Services
from engine.service.core.metrics import Rejection

_WINDOW_MINUTES: Final = 10


async def record_rejections(services: Services) -> None:
    """Flush this process's counts to Redis. If that fails, only the metrics have them."""
    counts = services.metrics.new_rejections.copy()
    if not counts:
        return
    services.metrics.new_rejections.clear()
    key = redis_keys.rejections(services.clock.now_ms() // 60_000)
    async with services.redis.pipeline(transaction=False) as pipeline:
        for rejection, count in counts.items():
            pipeline.hincrby(key, rejection.name, count)
        pipeline.expire(key, _WINDOW_MINUTES * 60)
        await pipeline.execute()


async def read_rejections(services: Services) -> Counter[Rejection]:
    """Count the rejections of the last ten minutes. Bounds without any are left out."""
    minute = services.clock.now_ms() // 60_000
    keys = [redis_keys.rejections(minute - age) for age in range(_WINDOW_MINUTES)]
    buckets: Any = await asyncio.gather(*(services.redis.hgetall(key) for key in keys))
    counts: Counter[Rejection] = Counter()
    for rejection in Rejection:
        count = sum(int(bucket.get(rejection.name.encode(), 0)) for bucket in buckets)
        if count:
            counts[rejection] = count
    return counts
