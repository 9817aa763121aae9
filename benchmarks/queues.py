"""Runs one scenario of the drain benchmark: ``python -m benchmarks.queues QUEUE SCENARIO URL``.

Each queue passes one job per handler call, with a concurrency of 32. For a fair comparison, we
disable dramatiq's middleware and saq's results, timeouts and upkeep tasks. The script prints a
`Result` as JSON.
"""

import asyncio
import itertools
import json
import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Any, Final, NamedTuple, Protocol

import dramatiq
import saq
import uvloop
from dramatiq.brokers.redis import RedisBroker
from redis.asyncio import Redis
from saq.queue.redis import RedisQueue

from engine.ids import JOB, ROOM, encode
from engine.lanes import Job, Lanes, Submission, Worker
from testbed.waiting import wait_until

_CONCURRENCY: Final = 32
_HANG_MS: Final = 600_000


class Work(NamedTuple):
    tenant: int
    duration_ms: int


@dataclass(frozen=True, slots=True)
class Scenario:
    """``late`` jobs belong to other tenants, and are sent once the ``backlog`` has begun to run."""

    backlog: Sequence[Work]
    late: Sequence[Work] = ()
    ceiling: int = 8
    timeout_ms: int = 60_000


SCENARIOS: Final = {
    "empty": Scenario([Work(tenant, 0) for tenant in range(1_000)] * 10),
    "import": Scenario([Work(0, 20)] * 3_000, [Work(1, 20), Work(2, 20)] * 20, ceiling=30),
    "hang": Scenario(
        [Work(0, _HANG_MS)] * 100, [Work(tenant, 0) for tenant in range(1, 21)], timeout_ms=2_000
    ),
}


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of a run. ``late_count`` of the late jobs finished, within ``late_ms``."""

    jobs_per_s: float
    late_ms: float
    late_count: int


class _Handler:
    def __init__(self) -> None:
        self.started_s = 0.0
        self.done: list[tuple[int, float]] = []
        """The tenant of each finished job, and when it finished."""

    async def run(self, tenant: int, duration_ms: int) -> None:
        self.started_s = self.started_s or time.monotonic()
        if duration_ms:
            await asyncio.sleep(duration_ms / 1000)
        self.done.append((tenant, time.monotonic()))

    def run_in_thread(self, tenant: int, duration_ms: int) -> None:
        self.started_s = self.started_s or time.monotonic()
        if duration_ms:
            time.sleep(duration_ms / 1000)
        self.done.append((tenant, time.monotonic()))


class _Queue(Protocol):
    async def send(self, jobs: Sequence[Work]) -> None: ...

    async def work(self) -> None: ...


class _Lanes:
    def __init__(self, url: str, handler: _Handler, ceiling: int) -> None:
        self._lanes = Lanes(Redis.from_url(url), "bench", job_kind=JOB, ceiling=ceiling)
        self._handler = handler
        self._numbers = itertools.count()

    async def send(self, jobs: Sequence[Work]) -> None:
        await self._lanes.enqueue_many(map(self._build_submission, jobs))

    async def work(self) -> None:
        await Worker(self._lanes, self._handle).run(asyncio.Event())

    def _build_submission(self, work: Work) -> Submission:
        job_id = JOB + encode(next(self._numbers))
        return Submission(ROOM + encode(work.tenant), job_id, json.dumps(work).encode())

    async def _handle(self, job: Job) -> None:
        await self._handler.run(*json.loads(job.payload))


class _Dramatiq:
    def __init__(self, url: str, handler: _Handler, _ceiling: int) -> None:
        broker = RedisBroker(url=url, middleware=[])  # type: ignore[no-untyped-call] # it has no annotations
        self._actor = dramatiq.actor(broker=broker)(handler.run_in_thread)

    async def send(self, jobs: Sequence[Work]) -> None:
        for work in jobs:
            self._actor.send(*work)

    async def work(self) -> None:
        dramatiq.Worker(self._actor.broker, worker_threads=_CONCURRENCY).start()


class _SaqWorker(saq.Worker[Any]):
    async def upkeep(self) -> list[asyncio.Task[None]]:
        """Disable upkeep, because its first sweep would treat running jobs as abandoned."""
        return []


class _Saq:
    def __init__(self, url: str, handler: _Handler, _ceiling: int) -> None:
        self._queue = RedisQueue(Redis.from_url(url))
        self._handler = handler

    async def send(self, jobs: Sequence[Work]) -> None:
        for work in jobs:
            await self._queue.enqueue("handle", work=work, ttl=-1, timeout=0)

    async def work(self) -> None:
        await _SaqWorker(self._queue, [("handle", self._handle)], concurrency=_CONCURRENCY).start()

    async def _handle(self, _context: Any, work: list[int]) -> None:
        await self._handler.run(*work)


QUEUES: Final[dict[str, Callable[[str, _Handler, int], _Queue]]] = {
    "lanes": _Lanes,
    "dramatiq": _Dramatiq,
    "saq": _Saq,
}


async def main(queue_name: str, scenario_name: str, url: str) -> None:
    scenario = SCENARIOS[scenario_name]
    handler = _Handler()
    queue = QUEUES[queue_name](url, handler, scenario.ceiling)
    await queue.send(scenario.backlog)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(queue.work())
        await wait_until(lambda: handler.started_s, "the first job runs")
        sent_s = time.monotonic()
        await queue.send(scenario.late)
        total = len(scenario.backlog) + len(scenario.late)
        with suppress(AssertionError):  # jobs that hang are never done
            await wait_until(lambda: len(handler.done) == total, "done", scenario.timeout_ms)
        print(json.dumps(asdict(_summarize(scenario, handler, sent_s))), flush=True)
        os._exit(0)  # a shutdown would wait for the jobs that hang


def _summarize(scenario: Scenario, handler: _Handler, sent_s: float) -> Result:
    late_tenants = {work.tenant for work in scenario.late}
    waits_s = [done_s - sent_s for tenant, done_s in handler.done if tenant in late_tenants]
    ended_s = max((done_s for _, done_s in handler.done), default=time.monotonic())
    return Result(
        jobs_per_s=len(handler.done) / (ended_s - handler.started_s),
        late_ms=max(waits_s, default=0) * 1000,
        late_count=len(waits_s),
    )


if __name__ == "__main__":
    uvloop.run(main(*sys.argv[1:]))
