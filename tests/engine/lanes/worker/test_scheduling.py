"""How a worker fills its slots, and lets quiet groups pass busy ones."""

import asyncio
import time
from collections import Counter
from dataclasses import replace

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
from tests.engine.lanes.state import read_claim_time
from tests.engine.lanes.worker.working import (
    OPTIONS,
    UNITS,
    Options,
    Unit,
    enqueue,
    enqueue_in,
    handle_nothing,
    hang,
    is_blocked,
    is_idle,
    list_groups,
    working,
)


async def test_each_job_is_handled_once_and_completed(unit: Unit, redis: Redis) -> None:
    lanes = unit.open_lanes(redis)
    handled: Counter[str] = Counter()

    async def handle(jobs: list[Job]) -> None:
        handled.update(it.id for it in jobs)
        await asyncio.sleep(0)

    async with working(lanes, handle, unit.options) as worker:
        await enqueue(lanes, 150)
        await wait_until(lambda: is_idle(lanes), "all jobs are done")
        assert worker.last_claim_ms is not None
    assert handled == dict.fromkeys([job(number) for number in range(150)], 1)


async def test_freed_slot_is_reused_immediately(
    unit: Unit, redis: Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a ceiling of one, a completion that waits would hold up its group."""
    monkeypatch.setattr("engine.lanes.lanes._MAX_WAIT_MS", 60_000)
    lanes = unit.open_lanes(redis, ceiling=1)

    async def handle(_: list[Job]) -> None:
        await wait_until(lambda: is_blocked(redis), "the next claim waits for jobs")

    await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(15)])
    async with working(lanes, handle, unit.options):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")


async def test_hanging_groups_do_not_delay_others_while_slots_remain(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    started: list[str] = []
    may_end = {room(number): asyncio.Event() for number in range(7)}

    async def handle(jobs: list[Job]) -> None:
        (group,) = {it.group for it in jobs}
        started.append(group)
        await may_end[group].wait()

    await enqueue(lanes, 7)
    options = Options(batch=2, concurrency=3, grace_ms=0, is_per_group=True)
    async with working(lanes, handle, options):
        await wait_until(lambda: len(started) >= 3, "a second claim runs concurrently")
        may_end[room(2)].set()
        await wait_until(lambda: len(started) >= 4, "the free slot is used")
        assert (await lanes.inspector.stats()).in_flight == 3
    assert started == [room(number) for number in range(4)]


async def test_three_tenants_that_hang_do_not_delay_others_by_default(redis: Redis) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB")
    hanging: list[Job] = []
    served: list[Job] = []

    async def handle(jobs: list[Job]) -> None:
        if jobs[0].payload == b"hang":
            hanging.extend(jobs)
            await asyncio.Event().wait()
        served.extend(jobs)

    await lanes.enqueue_many([Submission(room(n % 3), job(n), b"hang") for n in range(300)])
    async with working(lanes, handle, UNITS["job"].options):
        await wait_until(lambda: len(hanging) == 24, "the three tenants are at their ceilings")
        await lanes.enqueue_many([Submission(room(n), job(n), b"") for n in range(300, 320)])
        await wait_until(lambda: len(served) == 20, "the other tenants are served")


async def test_worker_claims_only_enough_jobs_to_fill_free_slots(lanes: Lanes) -> None:
    started: list[Job] = []
    may_end = asyncio.Semaphore(0)

    async def handle(jobs: list[Job]) -> None:
        started.extend(jobs)
        await may_end.acquire()

    await enqueue(lanes, 100)
    async with working(lanes, handle, UNITS["job"].options):
        await wait_until(lambda: len(started) >= 32, "all slots are busy")
        assert len({read_claim_time(it.lease) for it in started}) == 1
        may_end.release()
        await wait_until(lambda: len(started) >= 33, "the free slot is used")
        assert (await lanes.inspector.stats()).in_flight == 32


@pytest.mark.provokes_bug
async def test_job_failure_does_not_rerun_other_jobs(redis: Redis) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=1)
    handled: Counter[str] = Counter()

    async def handle(jobs: list[Job]) -> None:
        handled.update(it.id for it in jobs)
        if jobs[-1].id == job(31):
            raise ValueError("no such address")

    await enqueue(lanes, 32)
    async with working(lanes, handle, UNITS["job"].options):
        await wait_until(lambda: is_idle(lanes), "all jobs are settled")
    assert handled == dict.fromkeys(map(job, range(32)), 1)


@pytest.mark.parametrize(
    "options",
    [Options(concurrency=1_200), Options(batch=5, concurrency=1_200, is_per_group=True)],
    ids=["job", "group"],
)
async def test_worker_fills_all_slots_when_concurrency_exceeds_claim_size(
    redis: Redis, options: Options
) -> None:
    lanes = Unit(options).open_lanes(redis)
    all_run = asyncio.Barrier(1_200)

    async def handle(_: list[Job]) -> None:
        await all_run.wait()

    await lanes.enqueue_many([Submission(room(n), job(n), b"") for n in range(1_200)])
    async with working(lanes, handle, options):
        await wait_until(lambda: is_idle(lanes), "all jobs have run at the same time")


@pytest.mark.parametrize("batch", [None, 10])
async def test_locked_groups_do_not_block_others_even_if_they_outnumber_slots(
    lanes: Lanes, batch: int | None
) -> None:
    locked = {room(number) for number in range(6)}
    done: list[Job] = []

    async def handle(jobs: list[Job]) -> None:
        if any(it.group in locked for it in jobs):
            raise TimeoutError
        done.extend(jobs)

    await enqueue(lanes, 70)
    options = Options(batch=batch, concurrency=2)
    async with working(lanes, handle, options, is_transient=lambda e: isinstance(e, TimeoutError)):
        await wait_until(lambda: len(done) == 10, "the other group is done")
        locked.clear()
        await wait_until(lambda: is_idle(lanes), "all groups are done")
    assert [it.attempts for it in done] == [1] * 70


@pytest.mark.usefixtures("busy_process")
async def test_worker_yields_between_claims_when_process_is_busy(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    calls_s: list[float] = []

    async def handle(_: list[Job]) -> None:
        calls_s.append(time.monotonic())

    await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(100)])
    options = Options(batch=100, is_per_group=True, linger_ms=200)
    async with working(lanes, handle, options):
        await wait_until(lambda: len(calls_s) >= 2, "a second claim runs")
    assert calls_s[1] - calls_s[0] >= 0.2


@pytest.mark.usefixtures("busy_process")
async def test_worker_does_not_yield_after_a_full_claim(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis, ceiling=1)
    await enqueue(lanes, 21)
    options = Options(batch=7, grace_ms=0, is_per_group=True, linger_ms=600_000)
    async with working(lanes, handle_nothing, options):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")


async def test_idle_worker_does_not_wait_for_hanging_group_before_claiming(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    started = asyncio.Queue[Job]()

    async def handle(jobs: list[Job]) -> None:
        started.put_nowait(jobs[0])
        await asyncio.Event().wait()

    await enqueue(lanes, 2)
    options = Options(batch=1, grace_ms=0, is_per_group=True, linger_ms=10_000)
    async with working(lanes, handle, options), asyncio.timeout(9):
        first = await started.get()
        second = await started.get()
    assert first.group != second.group


@pytest.mark.usefixtures("busy_process")
async def test_busy_group_waits_until_another_busy_group_is_claimed(
    redis: Redis,
) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    calls: list[list[Job]] = []

    async def handle(jobs: list[Job]) -> None:
        calls.append(jobs)
        if jobs[0].group != room(2):
            await wait_until(lambda: len(calls) == 4, "neither busy group waits")

    await enqueue_in(lanes, room(1), range(4))
    await enqueue_in(lanes, room(2), range(10, 13))
    async with working(lanes, handle, replace(OPTIONS, concurrency=1), yield_ms=600_000):
        await wait_until(lambda: calls, "the quiet group is handled")
        await enqueue_in(lanes, room(2), range(20, 21))
        await wait_until(lambda: len(calls) > 1, "the quiet group is claimed again")
        assert list_groups(calls) == [{room(2)}, {room(2)}]
        await enqueue_in(lanes, room(3), range(30, 34))
        await wait_until(lambda: is_idle(lanes), "both busy groups are handled")


async def test_quiet_job_is_completed_while_busy_batches_fill_all_slots(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    calls: list[list[Job]] = []
    may_finish = asyncio.Event()

    async def handle(jobs: list[Job]) -> None:
        calls.append(jobs)
        if jobs[0].group == room(3):
            await wait_until(lambda: len(calls) == 3, "both busy batches are running")
        else:
            await may_finish.wait()

    async def is_completed() -> bool:
        return len(calls) == 3 and (await lanes.inspector.depth(room(3))).in_flight == 0

    await enqueue_in(lanes, room(1), range(4))
    async with working(lanes, handle, replace(OPTIONS, concurrency=2), yield_ms=1):
        await wait_until(lambda: calls, "the first busy batch is running")
        await lanes.pause_queue()
        await enqueue_in(lanes, room(2), range(10, 14))
        await enqueue_in(lanes, room(3), range(20, 21))
        await lanes.resume_queue()
        await wait_until(is_completed, "the quiet job is completed")
        may_finish.set()


async def test_worker_leases_no_more_busy_batches_than_it_has_slots(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis, jobs_per_cycle=None)
    calls: list[list[Job]] = []

    async def handle(jobs: list[Job]) -> None:
        calls.append(jobs)
        await hang()

    for number in range(3):
        await enqueue_in(lanes, room(number), range(10 * number, 10 * number + 10))
    async with working(lanes, handle, yield_ms=600_000):
        await wait_until(lambda: len(calls) >= 2, "two busy batches are running")
        assert (await lanes.inspector.stats(0)).in_flight == 20


@pytest.mark.usefixtures("busy_process")
async def test_each_batch_of_a_backlog_waits_for_an_idle_process(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    calls_s: list[float] = []

    async def handle(_: list[Job]) -> None:
        await wait_until(lambda: is_blocked(redis), "the next claim waits for jobs")
        calls_s.append(time.monotonic())

    await enqueue_in(lanes, room(1), range(40))
    async with working(lanes, handle, yield_ms=100):
        await wait_until(lambda: len(calls_s) == 4, "all batches are handled")
    assert calls_s[3] - calls_s[0] >= 0.3


@pytest.mark.usefixtures("busy_process")
async def test_busy_group_does_not_starve_on_a_saturated_process(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    await enqueue_in(lanes, room(1), range(30))
    async with working(lanes, handle_nothing, yield_ms=10):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")


async def test_busy_group_runs_on_an_idle_process_once_the_quiet_batch_has_ended(
    redis: Redis,
) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    finished: list[list[Job]] = []

    async def handle(jobs: list[Job]) -> None:
        if jobs[0].group == room(2):
            await asyncio.sleep(0.05)  # a slow commit, which uses no CPU time
        finished.append(jobs)

    await enqueue_in(lanes, room(1), range(4))
    await enqueue_in(lanes, room(2), range(10, 11))
    async with working(lanes, handle, yield_ms=600_000):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")
    assert list_groups(finished) == [{room(2)}, {room(1)}]


@pytest.mark.provokes_bug
@pytest.mark.parametrize("failing", [room(1), room(2)], ids=["busy", "quiet"])
async def test_failure_in_one_part_of_a_split_claim_runs_the_other_part_once(
    redis: Redis, failing: str
) -> None:
    lanes = UNITS["group"].open_lanes(redis, max_attempts=1)
    handled: list[str] = []

    async def handle(jobs: list[Job]) -> None:
        handled.extend(each.id for each in jobs if each.group != failing)
        if any(each.group == failing for each in jobs):
            raise ValueError

    await enqueue_in(lanes, room(1), range(4))
    await enqueue_in(lanes, room(2), range(10, 11))
    async with working(lanes, handle, yield_ms=10):
        await wait_until(lambda: is_idle(lanes), "all jobs are settled")
    assert handled == [job(number) for number in (range(4) if failing == room(2) else [10])]


@pytest.mark.usefixtures("busy_process")
async def test_shutdown_releases_a_waiting_batch(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    await enqueue_in(lanes, room(1), range(4))
    async with working(lanes, handle_nothing, yield_ms=600_000):
        await wait_until(lambda: lanes.inspector.browse(State.IN_FLIGHT), "the jobs are claimed")
    assert (await lanes.inspector.stats(0)).waiting == 4


async def test_exclusive_workers_batch_claims_and_preserve_order_within_groups(
    redis: Redis,
) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", ceiling=2, is_exclusive=True)
    handled: list[Job] = []

    async def handle(jobs: list[Job]) -> None:
        for each in jobs:
            await redis.ping()  # lets the other worker run
            handled.append(each)

    await enqueue(lanes, 700)
    options = Options(batch=4, concurrency=10, is_per_group=True)
    async with working(lanes, handle, options), working(lanes, handle, options):
        await wait_until(lambda: is_idle(lanes), "all jobs are done")
    for number in range(7):
        job_ids = [it.id for it in handled if it.group == room(number)]
        assert job_ids == [job(it) for it in range(number, 700, 7)]
    assert len({read_claim_time(it.lease) for it in handled}) < 300


async def test_group_that_is_claimed_again_waits_for_its_running_call(redis: Redis) -> None:
    lanes = UNITS["group"].open_lanes(redis)
    events: list[str] = []

    async def handle(jobs: list[Job]) -> None:
        events.append("start")
        if len(events) == 1:
            await lanes.release(jobs)
            await wait_until(lambda: lanes.inspector.browse(State.IN_FLIGHT), "it is claimed again")
            await wait_until(lambda: is_blocked(redis), "the worker has started that claim")
        events.append("end")

    await enqueue(lanes, 1)
    async with working(lanes, handle, UNITS["group"].options):
        await wait_until(lambda: is_idle(lanes), "the job is done")
    assert events == ["start", "end", "start", "end"]
