"""Outages and transient errors, which cost no attempt."""

import itertools
import time
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from redis.asyncio import Redis

from engine.lanes import (
    Job,
    Lanes,
    State,
    Submission,
)
from testbed.waiting import wait_until
from tests.engine.lanes.naming import job, room
from tests.engine.lanes.worker.working import Options, Unit, enqueue, is_idle, working


async def test_outage_suspends_claims_without_consuming_attempts(unit: Unit, redis: Redis) -> None:
    lanes = unit.open_lanes(redis)
    attempts: list[int] = []
    checks = 0

    async def check_servers() -> None:
        nonlocal checks
        checks += 1
        if checks < 5:
            raise ConnectionRefusedError("the database is unavailable")

    async def handle(jobs: list[Job]) -> None:
        attempts.append(jobs[0].attempts)
        if checks < 5:
            raise ConnectionRefusedError("the database is unavailable")

    await lanes.enqueue(room(1), job(1), b"")
    async with working(lanes, handle, unit.options, check_servers=check_servers):
        await wait_until(lambda: is_idle(lanes), "the job is done")
    assert attempts in ([1, 1], [1, 1, 1]), "a waiting claim may get the released job once"


async def test_connection_error_caused_by_job_is_not_treated_as_outage(redis: Redis) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=1)
    errors: list[OSError] = []

    async def reconnect() -> None:
        if errors:
            raise errors.pop()

    async def handle(_: list[Job]) -> None:
        errors.append(ConnectionResetError())
        raise ConnectionResetError

    await enqueue(lanes, 1)
    async with working(lanes, handle, check_servers=reconnect):
        await wait_until(lambda: lanes.inspector.browse(State.DEAD), "the job has failed")


async def test_group_with_a_transient_error_keeps_its_order_and_does_not_delay_others(
    lanes: Lanes,
) -> None:
    is_locked = True
    failed_batches: list[set[str]] = []
    done: list[Job] = []

    async def handle(jobs: list[Job]) -> None:
        groups = {each.group for each in jobs}
        if is_locked and room(0) in groups:
            failed_batches.append(groups)
            raise TimeoutError
        done.extend(jobs)

    await enqueue(lanes, 70)
    options = Options(batch=10, concurrency=1)
    async with working(lanes, handle, options, is_transient=lambda e: isinstance(e, TimeoutError)):
        await wait_until(lambda: len(done) == 60, "the other groups are done")
        is_locked = False
        await wait_until(lambda: is_idle(lanes), "all groups are done")
    assert sum(len(groups) > 1 for groups in failed_batches) == 1
    assert [(it.id, it.attempts) for it in done[60:]] == [(job(n), 1) for n in range(0, 70, 7)]


async def test_group_that_fails_on_one_worker_moves_to_another_in_order(
    unit: Unit, redis: Redis
) -> None:
    done: list[Job] = []

    async def fail(_: list[Job]) -> None:
        raise TimeoutError

    async def handle(jobs: list[Job]) -> None:
        done.extend(jobs)

    async def has_failed() -> bool:
        (group,) = (await lanes.inspector.stats(0, [room(1)])).deepest
        return group.is_failing

    lanes = unit.open_lanes(redis, is_exclusive=True, max_attempts=1)
    await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(5)])
    async with working(lanes, fail, unit.options, is_transient=lambda _: True):
        await wait_until(has_failed, "the unhealthy worker has tried")
        async with working(unit.open_lanes(redis, is_exclusive=True), handle, unit.options):
            await wait_until(lambda: is_idle(lanes), "the healthy worker has done all jobs")
    assert [(it.id, it.attempts) for it in done] == [(job(number), 1) for number in range(5)]


async def test_worker_falls_back_to_polling_after_slow_failure_until_next_success(
    unit: Unit, redis: Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = 0
    polls = 0
    is_failing = True

    class CountingLanes(Lanes):
        async def claim(self, *arguments: Any, **options: Any) -> list[Job]:
            nonlocal polls
            polls = 0 if options["block"] else polls + 1
            return await super().claim(*arguments, **options)

    async def handle(_: list[Job]) -> None:
        nonlocal calls
        calls += 1
        if is_failing:
            await lanes.pause(room(0))
            raise TimeoutError

    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + calls * 3_600)
    monkeypatch.setattr("engine.lanes.failures.time", clock)  # each call takes an hour
    monkeypatch.setattr("engine.lanes.worker._UNHEALTHY_POLL_S", 0.01)
    lanes = unit.open_lanes(redis, CountingLanes)
    await enqueue(lanes, 1)
    async with working(lanes, handle, unit.options, is_transient=lambda _: True):
        await wait_until(lambda: polls > 5, "the worker only polls")
        is_failing = False
        await lanes.resume(room(0))
        await wait_until(lambda: not polls, "it waits for wake-ups again")
    assert await is_idle(lanes)


@pytest.mark.parametrize("succeeds_on", ["this worker", "another worker"])
async def test_groups_are_batched_again_after_transient_errors_clear(
    lanes: Lanes, succeeds_on: str
) -> None:
    sizes: list[int] = []
    is_failing = True

    async def handle(jobs: list[Job]) -> None:
        if is_failing and len(jobs) == 1:
            await lanes.pause(jobs[0].group)
        if is_failing:
            raise TimeoutError
        sizes.append(len(jobs))

    async def are_postponed() -> bool:
        stats = await lanes.inspector.stats()
        return sum(group.is_paused and group.waiting for group in stats.deepest) == 5

    await lanes.enqueue_many([Submission(room(n), job(n), b"") for n in range(5)])
    async with working(lanes, handle, is_transient=lambda _: True):
        await wait_until(are_postponed, "each group has failed alone")
        is_failing = False
        for number in range(5):
            if succeeds_on == "another worker":
                await lanes.drain(room(number))
            await lanes.hold(room(number), 0)
            await lanes.resume(room(number))
        await wait_until(lambda: is_idle(lanes), "the first jobs are gone")
        sizes.clear()
        await lanes.enqueue_many([Submission(room(n), job(5 + n), b"") for n in range(5)])
        await wait_until(lambda: is_idle(lanes), "the next jobs are done")
    assert sizes == [5]


@pytest.mark.provokes_bug
async def test_slow_failing_batch_is_split_and_retried_on_the_same_worker(
    lanes: Lanes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the batch were released, its hanging job would block the same jobs on the next worker."""
    calls = 0
    done: list[str] = []

    async def handle(jobs: list[Job]) -> None:
        nonlocal calls
        calls += 1
        await lanes.pause_queue()  # released jobs would never be claimed again
        if any(each.group == room(0) for each in jobs):
            raise ValueError
        done.extend(each.id for each in jobs)

    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + calls * 3_600)
    monkeypatch.setattr("engine.lanes.failures.time", clock)  # each call takes an hour
    await lanes.enqueue_many([Submission(room(n), job(n), b"") for n in range(5)])
    async with working(lanes, handle):
        await wait_until(lambda: len(done) == 4, "the other groups are done")


@pytest.mark.provokes_bug
async def test_failed_job_is_retried_alone_even_after_its_group_succeeds(
    lanes: Lanes, monkeypatch: pytest.MonkeyPatch
) -> None:
    other_groups: list[int] = []
    numbers = itertools.count(1)

    async def add_a_job_for_each_group() -> None:
        await lanes.enqueue_many([Submission(room(n), job(next(numbers)), b"") for n in range(3)])

    async def handle(jobs: list[Job]) -> None:
        if any(each.id == job(0) for each in jobs):
            other_groups.append(len({each.group for each in jobs}) - 1)
            raise ValueError
        if any(each.group == room(1) for each in jobs):
            await add_a_job_for_each_group()

    monkeypatch.setattr(lanes, "retry", partial(lanes.retry, delay_ms=200))
    await lanes.enqueue(room(0), job(0), b"")
    await add_a_job_for_each_group()
    async with working(lanes, handle, Options(batch=96, concurrency=1)):
        await wait_until(lambda: len(other_groups) >= 5, "the job has been retried")
    assert not any(other_groups[1:])
