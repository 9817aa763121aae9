"""Builds and runs workers in each of their modes."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any

from redis.asyncio import Redis

from engine.lanes import (
    Batching,
    BatchWorker,
    Job,
    Lanes,
    Submission,
    Worker,
    WorkerOptions,
)
from tests.engine.lanes.naming import job, room


@dataclass(frozen=True, slots=True)
class Options(WorkerOptions):
    """With ``batch``, the tests build a `BatchWorker`, and without it a `Worker`."""

    batch: int | None = None
    is_per_group: bool = False


Handle = Callable[[list[Job]], Awaitable[None]]
OPTIONS = Options(batch=10, concurrency=2, grace_ms=500)


@dataclass(frozen=True, slots=True)
class Unit:
    """A worker mode: what the handler receives per call, and the matching queue configuration."""

    options: Options

    def open_lanes(self, redis: Redis, kind: type[Lanes] = Lanes, **changes: Any) -> Lanes:
        limits = {
            "ceiling": 1_000_000,
            "is_exclusive": self.options.is_per_group,
            "jobs_per_cycle": 16,
        }
        return kind(redis, "cm", job_kind="JOB", **{**limits, **changes})


UNITS = {
    "job": Unit(Options(grace_ms=500)),
    "batch": Unit(OPTIONS),
    "group": Unit(replace(OPTIONS, is_per_group=True)),
}


def build_worker(lanes: Lanes, handle: Handle, options: Options, **hooks: Any) -> BatchWorker:
    """Build a worker that always passes a list to ``handle``, so tests can cover every mode."""

    async def handle_job(single: Job) -> None:
        await handle([single])

    if options.batch:
        batching = Batching.PER_GROUP if options.is_per_group else Batching.SHARED
        return BatchWorker(lanes, handle, options, batch=options.batch, batching=batching, **hooks)
    return Worker(lanes, handle_job, options, **hooks)


@asynccontextmanager
async def working(
    lanes: Lanes,
    handle: Handle,
    options: Options = OPTIONS,
    **hooks: Any,
) -> AsyncIterator[BatchWorker]:
    """Run a worker for the duration of the block."""
    worker = build_worker(lanes, handle, options, **hooks)
    stop = asyncio.Event()
    running = asyncio.create_task(worker.run(stop))
    try:
        yield worker
    finally:
        stop.set()
        await running


async def enqueue(lanes: Lanes, count: int) -> None:
    await lanes.enqueue_many(
        [Submission(room(number % 7), job(number), b"") for number in range(count)]
    )


async def handle_nothing(_: list[Job]) -> None:
    pass


async def is_idle(lanes: Lanes) -> bool:
    stats = await lanes.inspector.stats(0)
    return stats.waiting + stats.scheduled + stats.in_flight == 0


async def is_blocked(redis: Redis) -> bool:
    return bool((await redis.info("clients"))["blocked_clients"])


def list_groups(calls: list[list[Job]]) -> list[set[str]]:
    return [{each.group for each in jobs} for jobs in calls]


async def enqueue_in(lanes: Lanes, group: str, numbers: range) -> None:
    await lanes.enqueue_many([Submission(group, job(number), b"") for number in numbers])


async def raise_error(error: BaseException) -> None:
    raise error


async def hang() -> None:
    await asyncio.Event().wait()


async def swallow_cancellations(count: int = 1) -> None:
    for _ in range(count):
        with suppress(asyncio.CancelledError):
            await hang()


async def fail_in_cleanup() -> None:
    await swallow_cancellations()
    raise OSError("no rollback")
