"""Handlers that fail, hang or misbehave."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import structlog
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import ConnectionError as RedisConnectionError

from engine.lanes import (
    BatchWorker,
    Job,
    Lanes,
    Settlement,
    State,
    Submission,
    Worker,
    WorkerOptions,
)
from testbed.servers.proxy import Proxy
from testbed.waiting import wait_until
from tests.engine.lanes.naming import job, room
from tests.engine.lanes.state import BASE, travel
from tests.engine.lanes.worker.working import (
    UNITS,
    Handle,
    Options,
    Unit,
    build_worker,
    enqueue,
    enqueue_in,
    fail_in_cleanup,
    handle_nothing,
    hang,
    is_blocked,
    is_idle,
    raise_error,
    swallow_cancellations,
    working,
)
from tests.support.bugs import capture_logs


@pytest.mark.provokes_bug
async def test_only_the_failing_job_of_a_batch_loses_an_attempt(redis: Redis) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=1)
    handled: list[list[str]] = []

    async def handle(jobs: list[Job]) -> None:
        handled.append([it.id for it in jobs])
        if job(2) in handled[-1]:
            raise ValueError("no such emoji")

    await enqueue(lanes, 5)
    async with working(lanes, handle):
        await wait_until(lambda: is_idle(lanes), "all jobs are settled")
    assert len(handled) == 6, "the batch, and then each job alone"
    (failed,) = await lanes.inspector.browse(State.DEAD)
    assert (failed.id, failed.failures, failed.error) == (job(2), 1, "ValueError: no such emoji")


class _UnprintableError(Exception):
    def __str__(self) -> str:
        raise AttributeError


async def _cancel_own_task(then: Callable[[], Awaitable[None]], *, is_late: bool = False) -> None:
    task = asyncio.current_task()
    assert task is not None
    if is_late:
        asyncio.get_running_loop().call_soon(task.cancel)
    else:
        task.cancel()
    await then()


POISONS = {
    "error": lambda: raise_error(TimeoutError()),
    "unprintable": lambda: raise_error(_UnprintableError()),
    "cancelled": lambda: raise_error(asyncio.CancelledError()),
    "group": lambda: raise_error(BaseExceptionGroup("", [asyncio.CancelledError(), OSError()])),
    "own_cancel": lambda: _cancel_own_task(hang),
    "pending_cancel": lambda: _cancel_own_task(lambda: raise_error(OSError())),
    "late_cancel": lambda: _cancel_own_task(lambda: raise_error(OSError()), is_late=True),
}


@pytest.mark.parametrize("poison", POISONS)
@pytest.mark.provokes_bug
async def test_poison_job_becomes_a_dead_letter_without_blocking_others(
    unit: Unit, redis: Redis, poison: str
) -> None:
    lanes = unit.open_lanes(redis)

    async def handle(jobs: list[Job]) -> None:
        if any(it.id == job(0) for it in jobs):
            await POISONS[poison]()

    async def skip_backoff() -> bool:
        await travel(redis, 20_000)
        return await is_idle(lanes)

    await enqueue(lanes, 7)
    options = replace(unit.options, lease_ms=10**9)  # skipping time must not end a lease
    async with working(lanes, handle, options):
        await wait_until(skip_backoff, "all jobs are settled")
    dead = await lanes.inspector.browse(State.DEAD)
    assert [(it.id, it.failures) for it in dead] == [(job(0), 5)]


@pytest.mark.parametrize(
    "hang", [hang, swallow_cancellations, partial(swallow_cancellations, 2), fail_in_cleanup]
)
async def test_call_that_exceeds_its_timeout_fails(
    unit: Unit, redis: Redis, monkeypatch: pytest.MonkeyPatch, hang: Callable[[], Awaitable[None]]
) -> None:
    monkeypatch.setattr("engine.lanes.calls.CLEANUP_S", 0.01)
    lanes = unit.open_lanes(redis, max_attempts=1)

    async def handle(jobs: list[Job]) -> None:
        if jobs[0].id == job(0):
            await hang()

    await enqueue(lanes, 3)
    options = replace(unit.options, timeout_ms=20)
    async with working(lanes, handle, options, is_transient=lambda e: isinstance(e, TimeoutError)):
        await wait_until(lambda: is_idle(lanes), "all jobs are settled")
    (dead,) = await lanes.inspector.browse(State.DEAD)
    assert dead.id == job(0)
    assert dead.error == "HandlerTimeoutError: the handler exceeded timeout_ms=20"


@pytest.mark.parametrize(
    "error", [BaseException(), SystemExit(), BaseExceptionGroup("", [SystemExit()])]
)
@pytest.mark.provokes_bug
async def test_fatal_error_fails_the_job_and_stops_the_worker(
    unit: Unit, redis: Redis, error: BaseException
) -> None:
    lanes = unit.open_lanes(redis, max_attempts=1)
    await enqueue(lanes, 1)
    with pytest.raises(type(error)):
        await build_worker(lanes, lambda _: raise_error(error), unit.options).run(asyncio.Event())
    assert (await lanes.inspector.stats()).dead == 1


async def test_default_logger_handles_lone_surrogate(
    redis: Redis, capsys: pytest.CaptureFixture[str]
) -> None:
    structlog.reset_defaults()
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=1)
    await enqueue(lanes, 1)
    async with working(lanes, lambda _: raise_error(ValueError("Ana \ud83d"))):
        await wait_until(lambda: lanes.inspector.browse(State.DEAD), "the job has failed")
    assert "ValueError: Ana ?" in capsys.readouterr().out


async def test_sync_handler_runs_once_and_stops_the_worker(lanes: Lanes) -> None:
    sent: list[Job] = []
    await enqueue(lanes, 5)
    worker = Worker(lanes, sent.append, is_transient=lambda _: True)
    with pytest.raises(TypeError, match=r"async def.*asyncio\.to_thread"):
        await worker.run(asyncio.Event())
    stats = await lanes.inspector.stats()
    assert (len(sent), stats.waiting, stats.failures) == (1, 5, 0)


@pytest.mark.parametrize("form", ["future", "missing_await", "pending_cancel", "caught_cancel"])
async def test_job_completes_if_handler_returns_awaitable_or_cancels_itself(
    lanes: Lanes, form: str
) -> None:
    sent: list[Job] = []

    async def send(jobs: list[Job]) -> Any:
        return asyncio.to_thread(sent.extend, jobs)

    async def send_and_cancel(jobs: list[Job], then: Callable[[], Awaitable[None]]) -> None:
        sent.extend(jobs)
        await _cancel_own_task(then)

    handlers: dict[str, Handle] = {
        "future": lambda jobs: asyncio.get_running_loop().run_in_executor(None, sent.extend, jobs),
        "missing_await": send,
        "pending_cancel": partial(send_and_cancel, then=partial(handle_nothing, [])),
        "caught_cancel": partial(send_and_cancel, then=swallow_cancellations),
    }
    await enqueue(lanes, 3)
    async with working(lanes, handlers[form]):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")
    assert [it.attempts for it in sent] == [1, 1, 1]


@pytest.mark.provokes_bug
async def test_redis_error_raised_by_handler_dead_letters_the_job(unit: Unit, redis: Redis) -> None:
    lanes = unit.open_lanes(redis, max_attempts=1)

    async def handle(_: list[Job]) -> None:
        await redis.incr(f"{BASE}jobs")

    await enqueue(lanes, 1)
    async with working(lanes, handle, unit.options):
        await wait_until(lambda: is_idle(lanes), "the job has failed")
    (dead,) = await lanes.inspector.browse(State.DEAD)
    assert "WRONGTYPE" in dead.error


@pytest.mark.provokes_bug
async def test_handler_error_is_logged_even_if_the_reply_to_its_retry_is_lost(
    unit: Unit, redis: Redis
) -> None:
    class CutOffLanes(Lanes):
        async def retry(self, *arguments: Any, **options: Any) -> Settlement:
            await super().retry(*arguments, **options)
            raise RedisConnectionError("the reply was lost")

    async def handle(_: list[Job]) -> None:
        raise ValueError("the handler's bug")

    lanes = unit.open_lanes(redis, CutOffLanes, max_attempts=1)
    await enqueue(lanes, 1)
    with capture_logs() as logs:
        async with working(lanes, handle, unit.options):
            await wait_until(lambda: lanes.inspector.browse(State.DEAD), "it is dead-lettered")
    assert [log["event"] for log in logs if "the handler's bug" in str(log)] == ["job_failed"]


@pytest.mark.provokes_bug
async def test_script_error_while_settling_a_job_is_logged(redis: Redis) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=1)

    async def handle(_: list[Job]) -> None:
        await redis.set(f"{BASE}dead", "a key of the wrong type")
        await wait_until(lambda: is_blocked(redis), "the next claim waits for jobs")
        raise ValueError

    await enqueue(lanes, 1)
    with capture_logs() as logs:
        async with working(lanes, handle):
            await wait_until(lambda: "job_not_settled" in str(logs), "the failure is logged")
    assert any("WRONGTYPE" in log["error"] for log in logs if log["event"] == "job_not_settled")


async def test_batch_error_is_logged_even_if_each_job_then_succeeds(lanes: Lanes) -> None:
    async def handle(jobs: list[Job]) -> None:
        if len(jobs) > 1:
            raise OverflowError

    await enqueue(lanes, 2)
    with capture_logs() as logs:
        async with working(lanes, handle):
            await wait_until(lambda: is_idle(lanes), "the jobs are done")
    assert [(log["event"], log["error"]) for log in logs] == [("batch_failed", "OverflowError")]


async def test_redis_outage_does_not_consume_an_attempt(
    unit: Unit, lanes: Lanes, redis_url: str
) -> None:
    attempts: list[int] = []
    async with (
        Proxy(Path(redis_url.removeprefix("unix://"))) as proxy,
        Redis(port=proxy.port, retry=Retry(NoBackoff(), 0)) as client,
    ):

        async def handle(jobs: list[Job]) -> None:
            attempts.append(jobs[0].attempts)
            if len(attempts) == 1:
                proxy.refuse()
            await client.ping()

        await enqueue(lanes, 1)
        options = replace(unit.options, concurrency=1, lease_ms=600_000)
        remote = unit.open_lanes(client, max_attempts=1)
        with capture_logs() as logs:
            async with working(remote, handle, options) as worker:
                await wait_until(lambda: logs, "the worker backs off")
                # A failed batch is retried, and the retry must also happen during the outage.
                await wait_until(
                    lambda: not worker._scheduler.list_tasks(), "the job is given back"
                )
                await proxy.listen()
                await wait_until(lambda: is_idle(lanes), "the job is done")
    assert attempts in ([1, 1], [1, 1, 1]), "a failed batch also runs group by group"
    assert await lanes.inspector.count_jobs() == 0


async def test_isolated_group_respects_batch_size(lanes: Lanes) -> None:
    sizes: list[int] = []

    async def is_all_claimed() -> bool:
        return not (await lanes.inspector.depth(room(1))).waiting

    async def handle(jobs: list[Job]) -> None:
        sizes.append(len(jobs))
        if len(sizes) == 1:
            raise ValueError("the group runs again in a task of its own")
        await wait_until(is_all_claimed, "later claims have joined the task")

    await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(10)])
    async with working(lanes, handle, Options(batch=2, concurrency=1)):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")
    assert max(sizes) == 2


async def test_worker_does_not_lease_the_whole_backlog_of_an_isolated_group(redis: Redis) -> None:
    lanes = UNITS["batch"].open_lanes(redis)
    calls = itertools.count()
    is_isolated = asyncio.Event()
    may_finish = asyncio.Event()

    async def handle(jobs: list[Job]) -> None:
        if next(calls) == 0:
            raise ValueError
        if jobs[0].group == room(1):
            is_isolated.set()
            await may_finish.wait()

    async def is_other_group_done() -> bool:
        return not (await lanes.inspector.depth(room(2))).total

    await enqueue_in(lanes, room(1), range(2))
    async with working(lanes, handle):
        await is_isolated.wait()
        await enqueue_in(lanes, room(1), range(10, 510))
        await wait_until(lambda: is_blocked(redis), "the worker has nothing more to claim")
        await enqueue_in(lanes, room(2), range(1_000, 1_003))
        await wait_until(is_other_group_done, "other groups are still served")
        assert (await lanes.inspector.depth(room(1))).in_flight < 100
        may_finish.set()
        await wait_until(lambda: is_idle(lanes), "the backlog is done")


async def test_isolated_group_completes_while_all_slots_are_blocked(lanes: Lanes) -> None:
    calls: list[str] = []

    async def handle(jobs: list[Job]) -> None:
        calls.append(jobs[0].id)
        if len(calls) == 1:
            raise ValueError("the group runs again outside the slots")
        if jobs[0].id == job(1):
            await asyncio.Event().wait()
        await wait_until(lambda: job(1) in calls, "the only slot hangs")

    async def is_completed() -> bool:
        return await lanes.inspector.count_jobs() == 1

    await enqueue(lanes, 2)
    async with working(lanes, handle, Options(batch=1, concurrency=1, grace_ms=0)):
        await wait_until(is_completed, "the first job is completed")


async def test_job_finishing_just_before_shutdown_is_completed_immediately(lanes: Lanes) -> None:
    stop = asyncio.Event()

    async def is_completed() -> bool:
        return await lanes.inspector.count_jobs() == 1

    async def handle(single: Job) -> None:
        if single.id == job(0):
            asyncio.get_running_loop().call_soon(stop.set)
        else:
            await wait_until(is_completed, "the first job is completed")

    await enqueue(lanes, 2)
    await Worker(lanes, handle, WorkerOptions(concurrency=2)).run(stop)
    assert await is_idle(lanes)


async def test_handler_may_change_its_list_of_jobs(lanes: Lanes) -> None:
    handled: list[Job] = []

    async def handle(jobs: list[Job]) -> None:
        await lanes.inspector.count_jobs()
        while jobs:
            handled.append(jobs.pop())

    await enqueue(lanes, 3)
    async with working(lanes, handle):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")
    assert len(handled) == 3


@pytest.mark.parametrize("name", ["batch", "concurrency", "lease_ms", "timeout_ms"])
async def test_zero_valued_worker_option_is_rejected(lanes: Lanes, name: str) -> None:
    options: dict[str, Any] = {"batch": 1, "concurrency": 1, name: 0}
    batch = options.pop("batch")
    with pytest.raises(ValueError, match=f"{name} must be at least 1"):
        BatchWorker(lanes, handle_nothing, WorkerOptions(**options), batch=batch)


async def test_dead_letter_is_either_deleted_or_redriven(redis: Redis) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=1)
    await enqueue(lanes, 1)
    (failed,) = await lanes.claim(1, 60_000)
    await lanes.retry(failed, "a bug")
    job_ids = [failed.id]
    deleted, redriven = await asyncio.gather(lanes.delete_dead(job_ids), lanes.redrive(job_ids))
    assert deleted + redriven == 1
