"""Server time per job from the server's own statistics, excluding client and network."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

import uvloop
from redis.asyncio import Redis

from benchmarks.figure import Figure, compare, open_valkey
from benchmarks.queues import make_job
from engine.ids import JOB
from engine.lanes import Job, Lanes

_GROUPS: Final = (10, 1_000, 100_000)
_BATCH: Final = 32
_CALLS: Final = 20
_WAITING: Final = 5_000


def measure(*, is_quick: bool) -> Iterator[Figure]:
    """Compare the cost of enqueue, claim and completion with many groups and with few."""
    with open_valkey() as url:
        runs = uvloop.run(_measure(url, 10 if is_quick else 50))
    for what in ("claimed and settled", "admitted"):
        for groups in _GROUPS[1:]:
            name = f"server time of a job {what}, {groups:,} groups"
            yield compare(
                name, "us", runs[what, groups], f"{_GROUPS[0]} groups", runs[what, _GROUPS[0]]
            )


async def _measure(url: str, count: int) -> dict[tuple[str, int], list[float]]:
    runs = defaultdict(list)
    async with Redis.from_url(url) as redis:
        queues = {groups: _Queue(redis, groups) for groups in _GROUPS}
        for groups, queue in queues.items():
            for _ in range(max(groups, _WAITING) // 1_000):
                await queue.admit(1_000)
        for _ in range(count):
            for groups, queue in queues.items():
                runs["admitted", groups].append(await _cost_us(redis, queue.admit))
                runs["claimed and settled", groups].append(await _cost_us(redis, queue.claim))
    return runs


class _Queue:
    """A queue whose length is the same before and after each run."""

    def __init__(self, redis: Redis, groups: int) -> None:
        self._lanes = Lanes(redis, f"bench{groups}", job_kind=JOB)
        self._jobs = (make_job(number, groups) for number in itertools.count())
        self._claimed: list[Job] = []

    async def admit(self, count: int = _BATCH) -> None:
        await self._lanes.enqueue_many(itertools.islice(self._jobs, count))

    async def claim(self) -> None:
        self._claimed = await self._lanes.claim(_BATCH, 600_000, completed=self._claimed)
        assert len(self._claimed) == _BATCH


async def _cost_us(redis: Redis, work: Callable[[], Awaitable[None]]) -> float:
    """Return the server's script time per job."""
    await redis.config_resetstat()
    for _ in range(_CALLS):
        await work()
    return float((await redis.info("commandstats"))["cmdstat_evalsha"]["usec"]) / _CALLS / _BATCH
