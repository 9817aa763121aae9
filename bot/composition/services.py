"""Builds the ``Services`` container."""

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from bot.runtime import queues
from bot.runtime.database import open_database
from bot.runtime.redis_server import open_redis
from bot.settings import Settings
from engine.ids import IdMinter
from engine.service.core.capacity import DEFAULT_CAPACITY, Capacity
from engine.service.core.context import Services
from engine.service.core.telemetry.heartbeat import Heartbeat
from engine.service.core.telemetry.metrics import Metrics
from engine.service.core.timing.clock import QueueClock


@asynccontextmanager
async def open_services(
    settings: Settings,
    redis_url: str,
    database_url: str,
    *,
    is_migrating: bool = False,
    roles: str = "",
    rng_for: Callable[[int], random.Random] = lambda _: random.SystemRandom(),
    capacity: Capacity = DEFAULT_CAPACITY,
    deletion_log: Path | None = None,
) -> AsyncIterator[Services]:
    """Connect to Redis and the database, start the heartbeat and yield the ``Services``.

    ``roles`` is a space-separated list such as ``bot worker``. ``rng_for`` returns the random
    number generator for a given round number.

    Raises:
        ProgramError: If Redis or the database is unavailable or misconfigured.
        WrongSchemaError: If the schema doesn't match this version.
    """
    async with (
        open_redis(redis_url) as redis,
        open_database(settings, database_url, is_migrating=is_migrating, redis=redis) as database,
    ):
        await queues.adopt_partition_count(redis, settings)
        guesses = queues.build_guess_queues(redis, settings, settings.partitions)
        clock = QueueClock(guesses.queues[0])
        await clock.sync()
        metrics = Metrics()
        heartbeat = Heartbeat(redis, clock, metrics, roles, settings.partitions)
        services = Services(
            database=database,
            redis=redis,
            updates=queues.build_update_queues(redis, settings, settings.partitions, capacity),
            guesses=guesses,
            messages=queues.build_message_queues(redis, settings.partitions),
            clock=clock,
            ids=IdMinter(await heartbeat.lease_node()),
            rng_for=rng_for,
            metrics=metrics,
            heartbeat=heartbeat,
            capacity=capacity,
            guess_days=settings.guess_days,
            deletion_log=deletion_log,
        )
        closing = asyncio.Event()
        beating = asyncio.create_task(heartbeat.run(closing))
        try:
            yield services
        finally:
            await services.background.cancel()
            closing.set()
            await beating
