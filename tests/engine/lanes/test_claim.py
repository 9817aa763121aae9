"""Claim and lease behaviour not covered by `test_model`, such as cost and manual key edits."""

import asyncio
from collections import Counter
from collections.abc import Awaitable

import pytest
from redis.asyncio import Redis

from engine.lanes import Job, Lanes, Settlement, State, Submission
from tests.engine.lanes.naming import job, player, room
from tests.engine.lanes.state import BASE, read_state, travel


async def _count_commands(redis: Redis, work: Awaitable[object]) -> int:
    await redis.config_resetstat()
    await work
    stats = await redis.info("commandstats")
    return sum(
        stat["calls"]
        for name, stat in stats.items()
        if name.startswith(("cmdstat_z", "cmdstat_h", "cmdstat_l"))
    )


async def _measure(lanes: Lanes, redis: Redis, free: int, blocked: int) -> list[int]:
    """Count the Redis commands for an enqueue, a claim and a completion with many groups queued."""
    await redis.flushall()
    groups = [room(number) for number in range(free + blocked)]
    await lanes.enqueue_many(
        [
            Submission(group, job(5 * at + it), b"", player(it))
            for at, group in enumerate(groups)
            for it in range(5)
        ]
    )
    for at, group in enumerate(groups[free:]):
        await (lanes.pause(group) if at % 2 else lanes.hold(group, 60_000))
    return [
        await _count_commands(redis, lanes.enqueue(room(0), job(100_000), b"")),
        await _count_commands(redis, lanes.claim(8, 60_000)),
        await _count_commands(redis, lanes.complete(await lanes.claim(8, 60_000))),
    ]


@pytest.mark.slow
@pytest.mark.parametrize("is_exclusive", [False, True])
async def test_command_count_does_not_depend_on_the_number_of_groups(
    redis: Redis, *, is_exclusive: bool
) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", is_exclusive=is_exclusive, jobs_per_cycle=8)
    few = await _measure(lanes, redis, free=24, blocked=0)
    assert await _measure(lanes, redis, free=1_000, blocked=0) == few
    assert await _measure(lanes, redis, free=24, blocked=1_000) == few


async def _fill(redis: Redis, groups: int, each: int, jobs_per_cycle: int | None = 192) -> Lanes:
    """Return an exclusive queue in which every group has a backlog."""
    lanes = Lanes(
        redis, "cm", job_kind="JOB", ceiling=96, is_exclusive=True, jobs_per_cycle=jobs_per_cycle
    )
    numbers = range(groups * each)
    await lanes.enqueue_many(Submission(room(it % groups), job(it), b"") for it in numbers)
    return lanes


def _count_by_group(jobs: list[Job]) -> Counter[str]:
    return Counter(each.group for each in jobs)


async def test_exclusive_queue_skips_group_with_jobs_in_flight(redis: Redis) -> None:
    lanes = await _fill(redis, groups=2, each=10, jobs_per_cycle=16)
    claimed = await lanes.claim(100, 60_000)
    first, second, *others = [it for it in claimed if it.group == room(0)]
    await lanes.release(others)
    await lanes.complete([first])
    assert await lanes.claim(100, 60_000) == []
    await lanes.complete([second])
    again = await lanes.claim(100, 60_000)
    assert [it.id for it in again] == [job(number) for number in range(4, 20, 2)]


@pytest.mark.parametrize(
    ("groups", "visits"), [(1, [96]), (4, [48] * 2), (20, [10] * 9), (200, [1] * 96)]
)
async def test_exclusive_batch_size_shrinks_as_more_groups_wait(
    redis: Redis, groups: int, visits: list[int]
) -> None:
    lanes = await _fill(redis, groups, each=400 // groups)
    assert list(_count_by_group(await lanes.claim(96, 60_000)).values()) == visits


async def test_exclusive_batch_size_equals_ceiling_without_cycle_limit(redis: Redis) -> None:
    lanes = await _fill(redis, groups=3, each=100, jobs_per_cycle=None)
    await lanes.limit(room(1), 2)
    claimed = await lanes.claim(1_000, 60_000)
    assert _count_by_group(claimed) == {room(0): 96, room(1): 2, room(2): 96}


async def test_weights_apply_when_exclusive_groups_compete_for_two_slots(redis: Redis) -> None:
    lanes = await _fill(redis, groups=3, each=1_000)
    for number, weight in enumerate([8, 3, 1]):
        await lanes.weight(room(number), weight)
    slots = [await lanes.claim(96, 60_000) for _ in range(2)]
    served: list[Job] = []
    while len(served) < 1_440:
        oldest = slots.pop(0)
        served += oldest
        slots.append(await lanes.claim(96, 60_000, completed=oldest))
    assert _count_by_group(served) == {room(0): 960, room(1): 360, room(2): 120}


async def test_batch_size_stays_at_eight_while_high_weight_group_is_in_flight(redis: Redis) -> None:
    lanes = await _fill(redis, groups=2, each=200)
    await lanes.weight(room(0), 100)
    assert _count_by_group(await lanes.claim(96, 60_000)) == {room(0): 96}
    assert _count_by_group(await lanes.claim(96, 60_000)) == {room(1): 8}


async def test_queue_can_switch_to_exclusive_mode_with_jobs_in_flight(
    lanes: Lanes, redis: Redis
) -> None:
    await lanes.enqueue_many(Submission(room(it % 2), job(it), b"") for it in range(40))
    await lanes.weight(room(1), 3)
    _running, unfinished = await lanes.claim(2, 60_000)
    await lanes.complete([unfinished])
    exclusive = Lanes(redis, "cm", job_kind="JOB", is_exclusive=True)
    assert _count_by_group(await exclusive.claim(96, 60_000)) == {room(1): 8}
    assert await lanes.audit() == []


async def test_audit_removes_in_flight_exclusive_group_from_the_ring(redis: Redis) -> None:
    lanes = await _fill(redis, groups=1, each=10, jobs_per_cycle=2)
    await lanes.claim(96, 60_000)
    await redis.rpush(f"{BASE}ring", room(0))
    assert await lanes.audit(repair=True) == [f"ring count for {room(0)} is 1, expected 0"]
    assert await lanes.claim(96, 60_000) == []


async def test_max_groups_is_rejected_unless_the_queue_is_exclusive(lanes: Lanes) -> None:
    with pytest.raises(ValueError, match="is_exclusive=True"):
        await lanes.claim(100, 60_000, max_groups=1)


async def test_claim_on_idle_queue_performs_no_writes(redis: Redis) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", max_attempts=1)
    await lanes.enqueue(room(1), job(1), b"")
    (failed,) = await lanes.claim(1, 60_000)
    await lanes.retry(failed, "a dead letter is no work")
    await lanes.pause(room(2))
    await lanes.enqueue(room(2), job(2), b"nor is a paused job")
    before = await read_state(redis)
    await lanes.claim(1, 60_000)
    await lanes.inspector.stats()
    await lanes.inspector.find_stuck_groups(1)
    assert await read_state(redis) == before


@pytest.mark.parametrize(("expiries", "first"), [(1, b"right guess"), (2, b"copy")])
async def test_exclusive_job_keeps_queue_position_only_on_first_lease_expiry(
    redis: Redis, expiries: int, first: bytes
) -> None:
    lanes = Lanes(redis, "cm", job_kind="JOB", is_exclusive=True)
    await lanes.enqueue(room(1), job(1), b"right guess", lane=player(1))
    for _ in range(expiries):
        await travel(redis, 60_000)
        assert await lanes.claim(1, 60_000)
    await lanes.enqueue(room(1), job(2), b"copy", lane=player(2))
    await travel(redis, 60_000)
    (claimed,) = await lanes.claim(1, 60_000)
    assert claimed.payload == first


async def test_stale_fencing_token_is_rejected_even_if_the_job_id_is_reused(
    lanes: Lanes, redis: Redis
) -> None:
    await lanes.enqueue(room(1), job(1), b"old")
    (old,) = await lanes.claim(1, 60_000)
    await lanes.delete_group(room(1))
    await lanes.enqueue(room(1), job(1), b"new")
    (new,) = await lanes.claim(1, 60_000)
    await lanes.complete([old])
    await lanes.release([old])
    assert await lanes.retry(old, "late") is Settlement.STALE
    assert await lanes.extend([old, new], 1_000) == [new]
    await travel(redis, 2_000)
    await lanes.claim(1, 1_000)
    assert await lanes.retry(new, "late") is Settlement.STALE
    assert (await lanes.inspector.depth(room(1))).total == 1


async def test_deleted_job_record_frees_its_slot(lanes: Lanes, redis: Redis) -> None:
    await lanes.limit(room(1), 1)
    await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(4)])
    await redis.hdel(f"{BASE}jobs", job(0))
    (claimed,) = await lanes.claim(1, 1_000)
    assert claimed.id == job(1)
    await redis.hdel(f"{BASE}jobs", job(1))
    await travel(redis, 2_000)
    assert [it.id for it in await lanes.claim(1, 1_000)] == [job(2)]
    assert await lanes.audit() == []


async def test_audit_finds_and_repairs_manual_edits(lanes: Lanes, redis: Redis) -> None:
    await lanes.enqueue_many(
        [Submission(room(number % 5), job(number), b"") for number in range(30)]
    )
    await lanes.enqueue(room(6), job(40), b"", delay_ms=60_000)
    await lanes.claim(3, 60_000)
    assert await lanes.audit() == []
    await redis.zadd(f"{BASE}gactive", {room(1): 7})
    await redis.zrem(f"{BASE}gscheduled", room(6))
    await redis.lpush(f"{BASE}ring", room(2), room(8))
    await redis.zpopmin(f"{BASE}g:{room(3)}:pending")
    await redis.hdel(f"{BASE}jobs", job(29))
    await redis.set(f"{BASE}held", "foreign")
    assert await lanes.audit() == ["held has type string, expected zset"]
    assert len(await lanes.audit(repair=True)) == 7
    assert await lanes.audit() == []
    assert sum([len(await lanes.claim(5, 60_000)) for _ in range(10)]) == 26


async def test_audit_returns_jobs_to_their_lane_in_arrival_order(
    lanes: Lanes, redis: Redis
) -> None:
    job_ids = [job(number) for number in range(600)]  # a smaller hash keeps its order
    await lanes.enqueue_many([Submission(room(1), job_id, b"") for job_id in job_ids])
    await redis.delete(f"{BASE}g:{room(1)}:pending")
    await lanes.audit(repair=True)
    assert [
        it.id for it in await lanes.inspector.browse(State.WAITING, room(1), count=600)
    ] == job_ids


async def test_audit_finds_damaged_keys_among_many_others(lanes: Lanes, redis: Redis) -> None:
    await redis.mset({f"unrelated:{number}": "" for number in range(5_000)})
    await redis.mset({f"{BASE}g:{room(number)}:turns": "foreign" for number in range(20)})
    assert len(await lanes.audit(repair=True)) == 20
    assert await lanes.audit() == []


async def test_default_ceiling_set_by_workers_applies_in_all_processes(redis: Redis) -> None:
    workers = Lanes(redis, "cm", job_kind="JOB", ceiling=2)
    shell = Lanes(redis, "cm", job_kind="JOB", ceiling=9)
    await workers.enqueue_many([Submission(room(1), job(number), b"") for number in range(9)])
    await workers.claim(5, 60_000)
    assert await shell.audit() == []
    assert (await shell.inspector.stats()).deepest[0].ceiling == 2
    upgraded = Lanes(redis, "cm", job_kind="JOB", ceiling=4)
    assert len(await upgraded.claim(5, 60_000)) == 2
    assert await shell.audit() == []


async def test_delete_group_does_not_strand_a_concurrent_enqueue(lanes: Lanes) -> None:
    for number in range(60):
        await lanes.pause(room(1))
        deleting = asyncio.create_task(lanes.delete_group(room(1)))
        for _ in range(number):
            await asyncio.sleep(0)
        await lanes.enqueue(room(1), job(number), b"")
        await deleting
        assert await lanes.audit() == []
        await lanes.complete(await lanes.claim(1, 60_000))
        assert (await lanes.inspector.depth(room(1))).total == 0


async def test_stats_report_queue_totals_and_largest_groups(lanes: Lanes, redis: Redis) -> None:
    for group, count in ((1, 3), (2, 9), (3, 5)):
        await lanes.enqueue_many(
            [Submission(room(group), job(10 * group + it), b"") for it in range(count)]
        )
    await lanes.weight(room(2), 4)
    await lanes.pause(room(3))
    await lanes.claim(2, 60_000)
    await travel(redis, 60_000)
    stats = await lanes.inspector.stats(top=2, groups=[room(4)])
    assert (stats.waiting, stats.in_flight, stats.groups) == (15, 2, 3)
    assert 60_000 <= stats.longest_wait_ms < 120_000
    assert [(it.id, it.waiting, it.weight, it.is_paused) for it in stats.deepest] == [
        (room(2), 8, 4, False),
        (room(3), 5, 1, True),
        (room(4), 0, 1, False),
    ]
    assert 60_000 <= stats.deepest[0].oldest_ms < 120_000


@pytest.mark.parametrize("state", [State.WAITING, State.SCHEDULED])
async def test_browse_does_not_overfetch_from_redis(
    lanes: Lanes, redis: Redis, state: State
) -> None:
    delay_ms = 60_000 if state is State.SCHEDULED else 0
    jobs = [Submission(room(n % 2), job(n), b"", delay_ms=delay_ms) for n in range(4_000)]
    await lanes.enqueue_many(jobs)
    await redis.config_resetstat()
    assert await lanes.inspector.browse(state, room(1), count=0) == []
    assert [it.id for it in await lanes.inspector.browse(state, room(1), count=1)] == [job(1)]
    stats = await redis.info("stats")
    assert stats["total_net_output_bytes"] < 10_000
    assert len(await lanes.inspector.browse(state, room(1), count=5_000)) == 2_000


async def test_rewrite_reaches_every_page_of_a_long_queue(lanes: Lanes) -> None:
    await lanes.enqueue_many([Submission(room(n), job(n), b"Ana") for n in range(1, 2_500)])
    changes = {room(n): lambda *_: b"" for n in range(1, 2_500, 25)}
    assert await lanes.rewrite(changes) == set(changes)


async def test_rewrite_changes_payloads_across_groups_and_states(lanes: Lanes) -> None:
    await lanes.enqueue(room(1), job(1), b"Ana", lane=player(1))
    (claimed,) = await lanes.claim(1, 60_000)
    await lanes.enqueue(room(2), job(2), b"Ana", lane=player(1))
    await lanes.enqueue(room(2), job(3), b"Ben", lane=player(2))
    changes = dict.fromkeys([player(1), player(3)], lambda job_id, _: job_id.encode())
    assert await lanes.rewrite(changes) == {player(1)}
    await lanes.release([claimed])
    payloads = {each.id: each.payload for each in await lanes.claim(10, 60_000)}
    assert payloads == {job(1): job(1).encode(), job(2): job(2).encode(), job(3): b"Ben"}
    assert await lanes.audit() == []
