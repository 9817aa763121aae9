"""Runs the workers of a process beside a test."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from engine.service.core.context import Services
from engine.service.workers.pool import WorkerPool
from testbed.room import SilentMessenger


@asynccontextmanager
async def working(services: Services) -> AsyncIterator[None]:
    stop = asyncio.Event()
    running = asyncio.create_task(WorkerPool(services, SilentMessenger()).run(stop))
    try:
        yield
    finally:
        stop.set()
        await running
