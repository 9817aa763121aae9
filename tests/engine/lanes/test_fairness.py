"""Round-robin order between groups, and between the lanes of a group."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
from redis.asyncio import Redis

from engine.lanes import Job, Lanes, Submission
from tests.engine.lanes.naming import job, player, room
from tests.engine.lanes.state import travel


async def _serve(lanes: Lanes, count: int) -> AsyncIterator[Job]:
    """Claim and complete, a few at a time, until nothing is left."""
    claimed: list[Job] = []
    while claimed := await lanes.claim(count, 60_000, completed=claimed):
        for each in claimed:
            yield each


async def test_flood_does_not_starve_small_groups(lanes: Lanes) -> None:
    """Two groups with 100 jobs are done before the 105th job of a group with 1,000."""
    await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(1_000)])
    await lanes.enqueue_many(
        [Submission(room(2 + number % 2), job(1_000 + number), b"") for number in range(200)]
    )
    served: Counter[str] = Counter()
    async for each in _serve(lanes, 8):
        served[each.group] += 1
        if served[room(2)] == served[room(3)] == 100:
            break
    assert served[room(1)] <= 104


@pytest.mark.parametrize("batch", [1, 7, 64])
async def test_weights_are_exact_for_any_batch_size(lanes: Lanes, batch: int) -> None:
    weights = {room(1): 8, room(2): 3, room(3): 1}
    for number, (group, weight) in enumerate(weights.items()):
        await lanes.weight(group, weight)
        await lanes.enqueue_many(
            [Submission(group, job(1_000 * number + each), b"") for each in range(200)]
        )
    served: Counter[str] = Counter()
    async for each in _serve(lanes, batch):
        served[each.group] += 1
        if served.total() % 12 == 0:
            assert served == {
                group: weight * served.total() // 12 for group, weight in weights.items()
            }
        if served.total() == 192:
            break


async def test_group_share_does_not_depend_on_its_number_of_lanes(lanes: Lanes) -> None:
    await lanes.enqueue_many(
        [
            Submission(room(number % 2), job(number), b"", lane=player(number if number % 2 else 0))
            for number in range(2_000)
        ]
    )
    served = Counter([each.group async for each in _serve(lanes, 10)][:1_000])
    assert served == {room(0): 500, room(1): 500}


async def test_released_jobs_keep_their_queue_positions(lanes: Lanes) -> None:
    """Releasing jobs at worker shutdown must not move a flooding player ahead of others."""
    flood = [Submission(room(1), job(number), b"", player(1)) for number in range(30)]
    await lanes.enqueue_many(flood)
    await lanes.enqueue_many(
        [Submission(room(1), job(100 + number), b"", player(2)) for number in range(3)]
    )
    claimed = await lanes.claim(20, 60_000)
    await lanes.release(claimed[10:])
    await lanes.release(claimed[:10])
    again = await lanes.claim(20, 60_000)
    assert [it.id for it in again] == [it.id for it in claimed]


@pytest.mark.slow
async def test_no_job_is_claimed_twice_by_forty_claimers(lanes: Lanes) -> None:
    await lanes.enqueue_many(
        [Submission(room(number % 100), job(number), b"") for number in range(3_000)]
    )
    claimed: Counter[str] = Counter()

    async def claim() -> None:
        async for each in _serve(lanes, 7):
            claimed[each.id] += 1

    await asyncio.gather(*(claim() for _ in range(40)))
    assert claimed == dict.fromkeys([job(number) for number in range(3_000)], 1)


class Attacker:
    """A player who tries to get more turns than another player with a long backlog."""

    def __init__(self, lanes: Lanes) -> None:
        self._lanes = lanes
        self._sent = 0
        self.waiting = 0

    async def send(self, count: int, delay_ms: int = 0) -> None:
        jobs = range(1_000 + self._sent, 1_000 + self._sent + count)
        self._sent += count
        self.waiting += count
        await self._lanes.enqueue_many(
            [Submission(room(1), job(it), b"", player(1), delay_ms) for it in jobs]
        )


async def _send_bursts(attacker: Attacker, step: int) -> None:
    if step % 20 == 0:
        await attacker.send(8)


async def _flood_after_silence(attacker: Attacker, step: int) -> None:
    if step == 30:
        await attacker.send(50)


async def _send_the_next_when_none_waits(attacker: Attacker, _: int) -> None:
    if not attacker.waiting:
        await attacker.send(1)


async def _let_many_come_due_at_once(attacker: Attacker, step: int) -> None:
    if step < 30:
        await attacker.send(3, delay_ms=300 - 10 * step)


@pytest.mark.parametrize("fails", [False, True], ids=["done", "failing"])
@pytest.mark.parametrize(
    "attack",
    [
        _send_bursts,
        _flood_after_silence,
        _send_the_next_when_none_waits,
        _let_many_come_due_at_once,
    ],
)
async def test_lane_cannot_exceed_fair_share_through_enqueue_or_failure_patterns(
    lanes: Lanes, redis: Redis, attack: Callable[[Attacker, int], Awaitable[None]], *, fails: bool
) -> None:
    """At no time was a player served more than twice as often as the other."""
    await lanes.enqueue_many(
        [Submission(room(1), job(number), b"", player(0)) for number in range(60)]
    )
    attacker = Attacker(lanes)
    lead, smallest_lead = 0, 0
    for step in range(60):
        await attack(attacker, step)
        (claimed,) = await lanes.claim(1, 60_000)
        if claimed.lane == player(0):
            await lanes.complete([claimed])
            lead -= 1
        elif fails and claimed.attempts < 4:
            await lanes.retry(claimed, "on purpose", delay_ms=0)
            lead += 1
        else:
            await lanes.complete([claimed])
            attacker.waiting -= 1
            lead += 1
        smallest_lead = min(smallest_lead, lead)
        assert lead - smallest_lead <= 2
        await travel(redis, 10)


async def test_prioritized_group_is_served_next_unless_another_is_starving(
    lanes: Lanes, redis: Redis
) -> None:
    await lanes.enqueue_many([Submission(room(number), job(number), b"") for number in range(4)])
    await lanes.hold(room(3), 60_000)
    await lanes.enqueue_many([Submission(room(3), job(4), b"", prioritize=True)])
    (first,) = await lanes.claim(1, 60_000)
    assert first.id == job(3)
    await travel(redis, 61_000)
    await lanes.enqueue_many([Submission(room(2), job(5), b"", prioritize=True)])
    (second,) = await lanes.claim(1, 60_000)
    assert second.id == job(0)


async def test_prioritized_group_at_its_ceiling_is_served_once_a_slot_frees(
    lanes: Lanes,
) -> None:
    await lanes.limit(room(0), 1)
    await lanes.enqueue_many([Submission(room(number), job(number), b"") for number in range(3)])
    running = await lanes.claim(1, 60_000)
    await lanes.enqueue_many([Submission(room(0), job(3), b"", prioritize=True)])
    (following,) = await lanes.claim(1, 60_000, completed=running)
    assert following.id == job(3)


async def test_hold_set_by_running_job_does_not_delay_newly_prioritized_job(
    lanes: Lanes,
) -> None:
    await lanes.limit(room(0), 1)
    await lanes.enqueue(room(0), job(0), b"")
    running = await lanes.claim(1, 60_000)
    await lanes.enqueue_many([Submission(room(0), job(1), b"", prioritize=True)])
    await lanes.hold(room(0), 60_000)
    prioritized = await lanes.claim(1, 60_000, completed=running)
    assert [each.id for each in prioritized] == [job(1)]
    await lanes.hold(room(0), 60_000)
    await lanes.release(prioritized)
    assert not await lanes.claim(1, 60_000)


async def test_lowering_weight_takes_effect_in_the_current_turn(lanes: Lanes) -> None:
    await lanes.weight(room(0), 100)
    await lanes.enqueue_many([Submission(room(it % 2), job(it), b"") for it in range(20)])
    await lanes.claim(1, 60_000)
    await lanes.weight(room(0), 1)
    assert [it.group for it in await lanes.claim(2, 60_000)] == [room(0), room(1)]
