"""Groups spread over several queues."""

from collections import Counter

import pytest
from redis.asyncio import Redis

from engine.ids import ROOM, IdMinter
from engine.lanes import Lanes, Partitions, Submission
from tests.engine.lanes.naming import job, room


@pytest.fixture
def partitions(redis: Redis) -> Partitions:
    return Partitions([Lanes(redis, f"cm.{number}", job_kind="JOB") for number in range(4)])


def test_rooms_are_spread_evenly_across_partitions(partitions: Partitions) -> None:
    ids = IdMinter(node=1)
    counts = Counter(partitions.of(ids.mint(ROOM)) for _ in range(20_000))
    assert list(counts.values()) == pytest.approx([5_000] * 4, rel=0.1)


async def test_stats_are_aggregated_across_partitions(partitions: Partitions) -> None:
    depths = Counter({room(number): number for number in range(1, 9)})
    groups = enumerate(depths.elements())
    await partitions.enqueue_many(Submission(group, job(number), b"") for number, group in groups)
    stats = await partitions.stats(3, [room(1), room(99)])
    assert (stats.waiting, stats.groups) == (36, 8)
    assert [group.waiting for group in stats.deepest] == [8, 7, 6, 1, 0]


@pytest.mark.parametrize("verb", ["redrive", "delete_dead"])
async def test_redrive_and_delete_accept_a_generator_across_partitions(
    redis: Redis, verb: str
) -> None:
    queues = [Lanes(redis, name, job_kind="JOB", max_attempts=1) for name in ("cm.0", "cm.1")]
    for number, lanes in enumerate(queues):
        await lanes.enqueue(room(number), job(number), b"")
        (claimed,) = await lanes.claim(1, 60_000)
        await lanes.retry(claimed, "it failed")
    settle = getattr(Partitions(queues), verb)
    assert await settle(job(number) for number in range(2)) == 2


def test_empty_partition_list_is_rejected() -> None:
    with pytest.raises(ValueError, match="at least one queue"):
        Partitions([])
