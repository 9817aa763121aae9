"""Leases and completions, through crashes and broken connections."""

import asyncio
import sys
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from redis import Redis as SyncRedis
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import ConnectionError as RedisConnectionError

from engine.lanes import (
    Job,
    Lanes,
    Settlement,
    State,
    Submission,
    Worker,
    WorkerOptions,
)
from engine.lanes.leases import Leases
from engine.lanes.tasks import cancel_and_wait
from testbed.servers.proxy import Proxy
from testbed.waiting import TIMEOUT_S, wait_until
from tests.engine.lanes.naming import job, room
from tests.engine.lanes.state import BASE, travel
from tests.engine.lanes.worker.working import (
    UNITS,
    Options,
    Unit,
    build_worker,
    enqueue,
    handle_nothing,
    hang,
    is_blocked,
    is_idle,
    working,
)
from tests.support.bugs import capture_logs


async def test_completion_is_retried_after_a_redis_outage(
    unit: Unit, lanes: Lanes, redis_url: str
) -> None:
    runs = 0
    async with Proxy(Path(redis_url.removeprefix("unix://"))) as proxy:

        async def handle(_: list[Job]) -> None:
            nonlocal runs
            await wait_until(lambda: is_blocked(client), "the next claim waits for jobs")
            runs += 1
            proxy.refuse()

        await enqueue(lanes, 1)
        with capture_logs() as logs:
            async with (
                Redis(port=proxy.port, retry=Retry(NoBackoff(), 0)) as client,
                working(unit.open_lanes(client), handle, unit.options),
            ):
                await wait_until(lambda: runs and logs, "the worker backs off")
                await proxy.listen()
                await wait_until(lambda: is_idle(lanes), "the job is completed")
    assert runs == 1


@pytest.mark.parametrize("method", ["complete", "release"])
async def test_failed_send_is_retried_although_no_claim_follows(
    redis: Redis, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    lanes = UNITS["batch"].open_lanes(redis)
    send = getattr(lanes, method)
    errors = [RedisConnectionError()] * 3

    async def fail_at_first(jobs: list[Job], **options: str) -> None:
        if jobs and errors:
            raise errors.pop()
        await send(jobs, **options)

    async def is_sent() -> bool:
        return not errors and not (await lanes.inspector.stats(0)).in_flight

    monkeypatch.setattr(lanes, method, fail_at_first)
    leases = Leases(lanes, 600_000, lambda _: False)
    await enqueue(lanes, 1)
    getattr(leases, method)(await leases.claim(1, None, block=False))
    sending = asyncio.create_task(leases.send_forever())
    await wait_until(is_sent, "Redis has the result")
    await cancel_and_wait([sending])


async def test_claim_does_not_overtake_a_completion_that_is_being_sent(redis: Redis) -> None:
    is_sending = asyncio.Event()
    may_send = asyncio.Event()

    class SlowLanes(Lanes):
        async def complete(self, jobs: Iterable[Job]) -> None:
            if jobs:
                is_sending.set()
                await may_send.wait()
            await super().complete(jobs)

    lanes = UNITS["batch"].open_lanes(redis, SlowLanes)
    leases = Leases(lanes, 1_000, lambda _: False)
    await enqueue(lanes, 1)
    leases.complete(await leases.claim(1, None, block=False))
    sending = asyncio.create_task(leases.send_forever())
    await is_sending.wait()
    await travel(redis, 2_000)  # the lease expires, as in an outage
    claiming = asyncio.create_task(leases.claim(1, None, block=False))
    await lanes.inspector.stats(0)  # a claim that didn't wait would share this round trip
    may_send.set()
    await claiming
    await cancel_and_wait([sending])
    assert (await lanes.inspector.stats(0)).expirations == 0


async def test_job_that_is_reclaimed_while_it_still_runs_is_settled_twice_without_harm(
    redis: Redis,
) -> None:
    lanes = UNITS["job"].open_lanes(redis, is_exclusive=True)
    calls: list[Job] = []

    async def handle(jobs: list[Job]) -> None:
        calls.extend(jobs)
        if len(calls) == 1:
            await travel(redis, 60_000)
            await wait_until(lambda: len(calls) == 2, "the expired job is claimed again")

    await enqueue(lanes, 1)
    async with working(lanes, handle, UNITS["job"].options):
        await wait_until(lambda: is_idle(lanes), "the job is done")
    assert [each.attempts for each in calls] == [1, 2]


async def test_finished_jobs_do_not_rerun_after_a_broken_connection(
    unit: Unit, redis: Redis, lanes: Lanes, redis_url: str
) -> None:
    """The next claim is already blocking, so the completion is sent as a separate request."""
    handled: list[str] = []
    async with Proxy(Path(redis_url.removeprefix("unix://"))) as proxy:

        async def handle(jobs: list[Job]) -> None:
            await wait_until(lambda: is_blocked(redis), "the next claim waits for jobs")
            handled.extend(it.id for it in jobs)
            proxy.stall()
            asyncio.get_running_loop().call_later(0.1, proxy.cut)

        await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(5)])
        async with (
            Redis(port=proxy.port, retry=Retry(NoBackoff(), 0)) as client,
            working(unit.open_lanes(client), handle, unit.options),
        ):
            await wait_until(lambda: is_idle(lanes), "the jobs are completed")
    assert len(handled) == 5


async def test_stopping_worker_completes_a_job_whose_send_is_stuck_on_a_dead_connection(
    redis: Redis, lanes: Lanes, redis_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.lanes.worker._FLUSH_TIMEOUT_S", 0.1)
    monkeypatch.setattr("engine.lanes.leases.SHUTDOWN_TIMEOUT_S", 0.1)
    stop = asyncio.Event()
    await enqueue(lanes, 1)
    async with (
        Proxy(Path(redis_url.removeprefix("unix://"))) as proxy,
        Redis(port=proxy.port, retry=Retry(NoBackoff(), 0), socket_timeout=60) as client,
    ):

        async def handle(_: Job) -> None:
            await wait_until(lambda: is_blocked(redis), "the next claim waits for jobs")
            await client.ping()  # leaves an idle connection, which the send will use
            proxy.stall()
            asyncio.get_running_loop().call_later(0.1, stop.set)

        worker = Worker(UNITS["job"].open_lanes(client), handle, WorkerOptions(grace_ms=0))
        await worker.run(stop)
    assert await is_idle(lanes)


async def test_lease_renewal_error_stops_the_worker(unit: Unit, redis: Redis) -> None:
    class BrokenLanes(Lanes):
        async def extend(self, jobs: Sequence[Job], lease_ms: int) -> list[Job]:
            if not jobs:  # the first claim is still on its way
                return []
            raise RuntimeError(f"a bug, with {len(jobs)} jobs and {lease_ms} ms")

    lanes = unit.open_lanes(redis, BrokenLanes)
    await lanes.enqueue(room(1), job(1), b"")
    options = replace(unit.options, concurrency=1, lease_ms=300)  # no second claim takes the job
    async with asyncio.timeout(TIMEOUT_S):
        with pytest.raises(RuntimeError, match="a bug"):
            await build_worker(lanes, lambda _: hang(), options).run(asyncio.Event())
    depth = await lanes.inspector.depth(room(1))
    assert (depth.total, depth.in_flight) == (1, 0)


@pytest.mark.provokes_bug
async def test_unexpected_error_in_a_task_stops_the_worker(unit: Unit, redis: Redis) -> None:
    class BrokenLanes(Lanes):
        async def retry(self, job: Job, error: str, *, delay_ms: int | None = None) -> Settlement:
            raise RuntimeError(f"a bug, with {job.id}, {error} and {delay_ms} ms")

    async def handle(_: list[Job]) -> None:
        raise ValueError("no such emoji")

    lanes = unit.open_lanes(redis, BrokenLanes)
    await lanes.enqueue(room(1), job(1), b"")
    async with asyncio.timeout(TIMEOUT_S):
        with pytest.raises(RuntimeError, match="a bug"):
            await build_worker(lanes, handle, unit.options).run(asyncio.Event())


async def test_no_job_starts_after_shutdown_begins(unit: Unit, redis: Redis) -> None:
    lanes = unit.open_lanes(redis)
    handled: list[str] = []

    async def handle(jobs: list[Job]) -> None:
        handled.extend(it.id for it in jobs)

    stop = asyncio.Event()
    options = replace(unit.options, grace_ms=600_000)
    running = asyncio.create_task(build_worker(lanes, handle, options).run(stop))
    await wait_until(lambda: is_blocked(redis), "the worker waits for jobs")
    stop.set()
    await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(8)])
    await running
    assert handled == []
    assert (await lanes.inspector.depth(room(1))).waiting == 8


@pytest.mark.parametrize("loop_ticks", range(6))
async def test_shutdown_during_wakeup_leaves_no_job_leased(
    unit: Unit, redis: Redis, redis_url: str, loop_ticks: int
) -> None:
    lanes = unit.open_lanes(redis)
    stop = asyncio.Event()
    await lanes.pause_queue()
    await enqueue(lanes, 1)
    options = replace(unit.options, grace_ms=600_000)
    running = asyncio.create_task(build_worker(lanes, handle_nothing, options).run(stop))
    await wait_until(lambda: is_blocked(redis), "the worker waits for jobs")
    stop.set()
    for _ in range(loop_ticks):
        await asyncio.sleep(0)
    # A synchronous client makes the claim run at exactly this step of the shutdown.
    with SyncRedis.from_url(redis_url) as client:
        client.hdel(f"{BASE}state", "paused")
        client.rpush(f"{BASE}wake", 1)
    await running
    stats = await lanes.inspector.stats()
    assert (stats.waiting, stats.in_flight) == (1, 0)


async def test_job_on_an_idle_queue_costs_one_enqueue_claim_and_completion(
    unit: Unit, redis: Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    lanes = unit.open_lanes(redis)
    monkeypatch.setattr("engine.lanes.lanes._MAX_WAIT_MS", 60_000)

    async def wait_for_blocked_claim(_: list[Job]) -> None:
        await wait_until(lambda: is_blocked(redis), "the next claim waits for jobs")

    async def is_completed() -> bool:
        return not await redis.exists(f"{BASE}jobs")

    async with working(lanes, wait_for_blocked_claim, unit.options):
        await wait_for_blocked_claim([])
        for _ in range(2):  # the first pass loads the scripts
            await redis.config_resetstat()
            await enqueue(lanes, 1)
            await wait_until(is_completed, "the job is completed")
        stats = await redis.info("commandstats")
    assert stats["cmdstat_evalsha"]["calls"] == 3


@pytest.mark.parametrize(("is_exclusive", "max_attempts"), [(False, 5), (True, 5), (True, 3)])
async def test_job_that_crashes_workers_does_not_dead_letter_its_batch(
    redis: Redis, max_attempts: int, *, is_exclusive: bool
) -> None:
    """A crash counts as a failure of the whole batch. Jitter then separates the retries."""
    limits: dict[str, Any] = {"is_exclusive": is_exclusive, "max_attempts": max_attempts}
    lanes = Lanes(redis, "cm", job_kind="JOB", ceiling=96, **limits)
    await lanes.enqueue_many(Submission(room(number), job(number), b"") for number in range(96))
    while not await is_idle(lanes):
        claimed = await lanes.claim(96, 500)
        if not any(it.id == job(0) for it in claimed):
            await lanes.complete(claimed)
        await travel(redis, 100)
    assert [it.id for it in await lanes.inspector.browse(State.DEAD)] == [job(0)]


@pytest.mark.slow
async def test_killed_workers_lose_no_job_and_leak_no_slot(redis: Redis, redis_url: str) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=None)
    await enqueue(lanes, 1_000)
    for target in (300, 600, 1_000):
        command = (sys.executable, "-m", "tests.engine.lanes.dying_worker", redis_url)
        process = await asyncio.create_subprocess_exec(*command)

        async def are_done(target: int = target) -> bool:
            return await redis.scard("done") >= target

        await wait_until(are_done, f"{target} jobs are done")
        process.kill()
        await process.wait()

    async def complete_the_rest() -> bool:
        await travel(redis, 60_000)  # ends the leases, and then their backoff
        await lanes.complete(await lanes.claim(1_000, 60_000))
        return await is_idle(lanes)

    await wait_until(complete_the_rest, "no job is left")


async def _wait_for_renewals(redis: Redis, leased: Job) -> None:
    """Wait for two renewals, because the first may have begun before this call."""
    deadlines: set[float | None] = set()

    async def is_renewed_twice() -> bool:
        deadlines.add(await redis.zscore(f"{BASE}active", leased.lease))
        return len(deadlines - {None}) > 2

    await wait_until(is_renewed_twice, "the lease is renewed")


async def test_leases_are_renewed_while_a_handler_runs(unit: Unit, redis: Redis) -> None:
    lanes = unit.open_lanes(redis)
    running: list[Job] = []

    async def handle(jobs: list[Job]) -> None:
        running.extend(jobs)
        await asyncio.Event().wait()

    await enqueue(lanes, 1)
    # A second claim would end a lease whose renewal is late.
    options = replace(unit.options, concurrency=1, lease_ms=150, grace_ms=0)
    async with working(lanes, handle, options):
        await wait_until(lambda: running, "the job runs")
        await _wait_for_renewals(redis, running[0])


@pytest.mark.usefixtures("busy_process")
async def test_finished_job_is_completed_while_the_next_claim_lingers(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)

    async def handle(jobs: list[Job]) -> None:
        if jobs[0].group == room(1):
            await asyncio.Event().wait()

    async def is_completed() -> bool:
        return await lanes.inspector.count_jobs() == 1

    await enqueue(lanes, 2)
    options = Options(batch=2, concurrency=2, grace_ms=0, is_per_group=True, linger_ms=600_000)
    async with working(lanes, handle, options):
        await wait_until(is_completed, "the fast group is completed")


@pytest.mark.parametrize("method", ["complete", "release"])
async def test_lease_is_renewed_until_its_completion_or_release_is_sent(
    lanes: Lanes, redis: Redis, method: str
) -> None:
    leases = Leases(lanes, 150, lambda _: False)
    await enqueue(lanes, 1)
    jobs = await leases.claim(1, None, block=False)
    getattr(leases, method)(jobs)
    renewing = asyncio.create_task(leases.renew_forever())
    await _wait_for_renewals(redis, jobs[0])
    await cancel_and_wait([renewing])


async def test_lost_lease_is_logged_and_its_job_is_not_started(redis: Redis) -> None:
    """The process stalls, and its leases end meanwhile."""
    handled: list[int] = []

    async def handle(jobs: list[Job]) -> None:
        handled.append(len(jobs))
        await lanes.pause_queue()  # so that the jobs get no new leases
        await lanes.release(jobs)
        time.sleep(0.31)  # noqa: ASYNC251 - simulates a stalled process
        raise ValueError("forces each job to be retried separately")

    lanes = Lanes(redis, "cm", job_kind="JOB", is_exclusive=True)
    await lanes.enqueue_many(Submission(room(1), job(number), b"") for number in range(3))
    options = Options(batch=10, is_per_group=True, lease_ms=300)
    with capture_logs() as logs:
        async with working(lanes, handle, options) as worker:
            await wait_until(lambda: handled, "the batch was tried")
            await wait_until(lambda: not worker._scheduler.list_tasks(), "its task has ended")
    assert handled == [3]
    (warning,) = [log for log in logs if log["event"] == "leases_lost"]
    assert "asyncio.to_thread" in warning["advice"]
