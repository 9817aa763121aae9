"""What a stopping worker does with its jobs."""

import asyncio
import itertools
import os
import signal
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace

import pytest
from redis.asyncio import Redis

from engine.lanes import (
    BatchWorker,
    Job,
    Lanes,
    State,
    Worker,
    WorkerOptions,
)
from engine.lanes.tasks import cancel_and_wait
from testbed.waiting import TIMEOUT_S, wait_until
from tests.engine.lanes.naming import job, room
from tests.engine.lanes.worker.working import (
    OPTIONS,
    UNITS,
    Unit,
    build_worker,
    enqueue,
    enqueue_in,
    fail_in_cleanup,
    hang,
    is_blocked,
    is_idle,
    raise_error,
    swallow_cancellations,
    working,
)


@pytest.mark.parametrize("hang", [hang, swallow_cancellations, fail_in_cleanup])
async def test_stop_releases_running_jobs_after_the_grace_period(
    unit: Unit, redis: Redis, hang: Callable[[], Awaitable[None]]
) -> None:
    lanes = unit.open_lanes(redis)
    await enqueue(lanes, 40)
    async with working(lanes, lambda _: hang(), replace(unit.options, grace_ms=50)):
        await wait_until(lambda: lanes.inspector.browse(State.IN_FLIGHT), "jobs run")
    stats = await lanes.inspector.stats()
    assert (stats.waiting, stats.in_flight, stats.failures) == (40, 0, 0)


async def test_hanging_cleanup_times_out_during_shutdown(
    lanes: Lanes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.lanes.worker.SHUTDOWN_TIMEOUT_S", 0)
    stop = asyncio.Event()

    async def handle(_: Job) -> None:
        stop.set()
        await swallow_cancellations(2)

    await enqueue(lanes, 1)
    await Worker(lanes, handle, WorkerOptions(grace_ms=0, timeout_ms=200)).run(stop)
    assert (await lanes.inspector.stats()).in_flight == 0


@pytest.mark.parametrize(("grace_ms", "min_grace_s"), [(600_000, 0), (0, 600)])
async def test_job_finishing_within_grace_period_is_completed(
    unit: Unit, redis: Redis, monkeypatch: pytest.MonkeyPatch, grace_ms: int, min_grace_s: int
) -> None:
    monkeypatch.setattr("engine.lanes.worker.SHUTDOWN_TIMEOUT_S", min_grace_s)
    stop = asyncio.Event()

    async def handle(_: list[Job]) -> None:
        stop.set()
        await asyncio.sleep(0.05)  # slow work, which outlasts a shutdown without grace

    lanes = unit.open_lanes(redis)
    await enqueue(lanes, 1)
    options = replace(unit.options, grace_ms=grace_ms)
    await build_worker(lanes, handle, options).run(stop)
    assert await is_idle(lanes)


async def test_worker_stops_when_redis_hangs(
    unit: Unit, redis: Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.lanes.worker.SHUTDOWN_TIMEOUT_S", 0.1)
    monkeypatch.setattr("engine.lanes.leases.SHUTDOWN_TIMEOUT_S", 0.1)
    monkeypatch.setattr("engine.lanes.worker._FLUSH_TIMEOUT_S", 0.1)
    lanes = unit.open_lanes(redis)
    pid = (await redis.info("server"))["process_id"]
    handling = asyncio.Event()
    cancelled = asyncio.Event()

    async def handle(_: list[Job]) -> None:
        handling.set()
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    await enqueue(lanes, 1)
    try:
        options = replace(unit.options, grace_ms=100)
        async with asyncio.timeout(TIMEOUT_S), working(lanes, handle, options):
            await handling.wait()
            os.kill(pid, signal.SIGSTOP)
        assert cancelled.is_set()
    finally:
        os.kill(pid, signal.SIGCONT)


async def test_batch_that_fails_during_the_grace_period_is_rerun(lanes: Lanes) -> None:
    stop = asyncio.Event()

    async def handle(jobs: list[Job]) -> None:
        if len(jobs) > 1:
            stop.set()
            await wait_until(worker._stopping.is_set, "the grace period has begun")
            await lanes.inspector.stats(0)
            raise ValueError
        for _ in range(20):  # outlast the task of the failed batch, and the claim
            await lanes.inspector.stats(0)

    await enqueue(lanes, 2)
    worker = BatchWorker(lanes, handle, WorkerOptions(concurrency=1), batch=2)
    await worker.run(stop)
    assert await lanes.inspector.count_jobs() == 0


@pytest.mark.parametrize("mode", ["batch", "group"])
async def test_rerun_that_fails_transiently_releases_its_group_in_order(
    redis: Redis, mode: str
) -> None:
    errors: list[Exception] = [TimeoutError(), ValueError()]
    if mode == "batch":  # a shared batch is first rerun by group
        errors.append(ValueError())
    done: list[str] = []

    class RacingLanes(Lanes):
        async def release(self, jobs: Iterable[Job], *, error: str = "") -> None:
            await super().release(jobs, error=error)
            if error:
                await enqueue_in(self, room(1), range(5, 6))

    async def handle(jobs: list[Job]) -> None:
        if errors:
            raise errors.pop()
        done.extend(each.id for each in jobs)

    lanes = UNITS[mode].open_lanes(redis, RacingLanes, is_exclusive=True)
    await enqueue_in(lanes, room(1), range(1, 5))
    options = replace(UNITS[mode].options, concurrency=1)
    async with working(lanes, handle, options, is_transient=lambda e: isinstance(e, TimeoutError)):
        await wait_until(lambda: len(done) == 5, "all jobs are done")
    assert done == [job(number) for number in range(1, 6)]


@pytest.mark.parametrize(("grace_ms", "flush_s"), [(600_000, 0), (0, 600)])
async def test_stop_waits_for_a_completion_that_is_being_sent(
    redis: Redis, monkeypatch: pytest.MonkeyPatch, grace_ms: int, flush_s: int
) -> None:
    """Cancelling the call would close its connection, and reconnecting may take too long."""
    monkeypatch.setattr("engine.lanes.worker.SHUTDOWN_TIMEOUT_S", 0)
    monkeypatch.setattr("engine.lanes.worker._FLUSH_TIMEOUT_S", flush_s)
    stop = asyncio.Event()
    started: list[Job] = []
    sent: list[Job] = []

    class DistantLanes(Lanes):
        async def complete(self, jobs: Iterable[Job]) -> None:
            sent.extend(jobs)
            if sent:
                stop.set()
                await asyncio.sleep(0.05)  # a slow round trip
            await super().complete(jobs)

    async def handle(single: Job) -> None:
        started.append(single)
        await wait_until(lambda: is_blocked(redis), "the next claim waits for jobs")

    lanes = UNITS["job"].open_lanes(redis, DistantLanes)
    await enqueue(lanes, 1)
    await Worker(lanes, handle, WorkerOptions(grace_ms=grace_ms)).run(stop)
    assert sent == started
    assert await lanes.inspector.count_jobs() == 0


async def test_run_that_is_cancelled_during_shutdown_leaves_no_task_or_lease(
    lanes: Lanes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.lanes.worker.SHUTDOWN_TIMEOUT_S", 0)
    stop = asyncio.Event()
    is_cleaning_up = asyncio.Event()

    async def handle(_: Job) -> None:
        stop.set()
        await swallow_cancellations()
        is_cleaning_up.set()
        await hang()

    await enqueue(lanes, 1)
    tasks_before = asyncio.all_tasks()
    options = WorkerOptions(concurrency=1, grace_ms=0)
    running = asyncio.create_task(Worker(lanes, handle, options).run(stop))
    await is_cleaning_up.wait()
    await cancel_and_wait([running])
    assert asyncio.all_tasks() <= tasks_before
    assert (await lanes.inspector.stats()).in_flight == 0


async def test_run_ends_if_the_health_check_is_cancelled_during_an_outage(lanes: Lanes) -> None:
    errors = [asyncio.CancelledError(), OSError(), OSError()]
    await enqueue(lanes, 1)
    worker = Worker(
        lanes, lambda _: raise_error(OSError()), check_servers=lambda: raise_error(errors.pop())
    )
    async with asyncio.timeout(TIMEOUT_S):
        await worker.run(asyncio.Event())
    assert (await lanes.inspector.stats()).waiting == 1


@pytest.mark.parametrize("method", ["extend", "hold", "wake"])
async def test_transient_error_from_the_queue_does_not_crash_the_worker(
    redis: Redis, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    """redis-py lets some socket errors through, which only ``is_transient`` recognizes."""
    lanes = UNITS["batch"].open_lanes(redis)
    calls = itertools.count()
    has_failed = asyncio.Event()

    async def fail(*_: object) -> None:
        has_failed.set()
        raise ConnectionResetError

    async def handle(_: list[Job]) -> None:
        if next(calls) == 0:
            raise ValueError("isolates the group, so that its later batches are handed back")
        await has_failed.wait()

    monkeypatch.setattr(lanes, method, fail)
    await enqueue_in(lanes, room(1), range(0 if method == "wake" else 100))
    options = replace(OPTIONS, lease_ms=300 if method == "extend" else 30_000)
    async with working(lanes, handle, options, is_transient=lambda e: isinstance(e, OSError)):
        if method == "wake":
            await wait_until(lambda: is_blocked(redis), "the worker waits for jobs")
        else:
            await wait_until(has_failed.is_set, "the call has failed")
    assert has_failed.is_set()
