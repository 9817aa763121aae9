"""Producers and workers of the lanes and of dramatiq, for a fair comparison.

``python -m benchmarks.queues NAME URL JOBS`` is a worker that runs JOBS jobs. It prints a line when
it is ready, and then its jobs per second and their latencies.
"""

from __future__ import annotations

import asyncio
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import dramatiq
import uvloop
from dramatiq.brokers.redis import RedisBroker
from redis.asyncio import Redis

from engine.ids import JOB, ROOM, encode
from engine.lanes import Job, Lanes, Submission, Worker, WorkerOptions

GROUPS: Final = 10_000
_BATCH_SIZE: Final = 1_000
# The fastest setting for each queue.
_OPTIONS: Final = WorkerOptions(batch=200, concurrency=4)
_THREADS: Final = 16


def make_job(number: int, groups: int = GROUPS) -> Submission:
    """Make a job whose payload is the current time."""
    return Submission(
        ROOM + encode(number % groups), JOB + encode(number), b"%d" % time.monotonic_ns()
    )


def send(name: str, url: str, jobs: int, interval_s: float = 0) -> None:
    """Enqueue jobs, either together or one by one at an interval."""
    if name == "lanes":
        uvloop.run(_send_to_lanes(url, jobs, interval_s))
        return
    actor = _declare_actor(url, [])
    for _ in range(jobs):
        time.sleep(interval_s)
        actor.send(time.monotonic_ns())


async def _send_to_lanes(url: str, jobs: int, interval_s: float) -> None:
    async with Redis.from_url(url) as redis:
        lanes = Lanes(redis, "bench", job_kind=JOB)
        batch_size = 1 if interval_s else _BATCH_SIZE
        for first in range(0, jobs, batch_size):
            await asyncio.sleep(interval_s)
            await lanes.enqueue_many(
                make_job(number) for number in range(first, min(first + batch_size, jobs))
            )


@contextmanager
def start_worker(
    name: str, url: str, jobs: int, python: str = sys.executable
) -> Iterator[subprocess.Popen[str]]:
    """Start a worker process and wait until it is ready."""
    # -P imports the checkout that belongs to this Python, not the working directory.
    command = [python, "-P", "-m", "benchmarks.queues", name, url, str(jobs)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:  # noqa: S603 - our own
        try:
            assert process.stdout is not None
            process.stdout.readline()
            yield process
        finally:
            process.kill()


def read_result(process: subprocess.Popen[str]) -> dict[str, float]:
    """Read the result that a worker prints when it finishes."""
    assert process.stdout is not None
    result: dict[str, float] = json.loads(process.stdout.readline())
    return result


async def _work_off_lanes(url: str, jobs: int, waits_ns: list[int]) -> None:
    stop = asyncio.Event()

    async def handle(claimed: list[Job]) -> None:
        now_ns = time.monotonic_ns()
        waits_ns.extend(now_ns - int(job.payload) for job in claimed)
        if len(waits_ns) >= jobs:
            stop.set()

    async with Redis.from_url(url) as redis:
        await Worker(Lanes(redis, "bench", job_kind=JOB), handle, _OPTIONS).run(stop)


def _declare_actor(url: str, waits_ns: list[int]) -> Any:
    broker = RedisBroker(url=url, middleware=[])  # type: ignore[no-untyped-call] # it has no annotations

    def work(sent_ns: int) -> None:
        waits_ns.append(time.monotonic_ns() - sent_ns)

    return dramatiq.actor(broker=broker, actor_name="work")(work)


def _work_off_dramatiq(url: str, jobs: int, waits_ns: list[int]) -> None:
    worker = dramatiq.Worker(_declare_actor(url, waits_ns).broker, worker_threads=_THREADS)
    worker.start()
    while len(waits_ns) < jobs:
        time.sleep(0.001)


def main(name: str, url: str, jobs: int) -> None:
    waits_ns: list[int] = []
    print("ready", flush=True)
    began_s = time.monotonic()
    if name == "lanes":
        uvloop.run(_work_off_lanes(url, jobs, waits_ns))
    else:
        _work_off_dramatiq(url, jobs, waits_ns)
    seconds = time.monotonic() - began_s
    cuts = statistics.quantiles(waits_ns, n=100)
    print(
        json.dumps({"per_s": jobs / seconds, "p50_ms": cuts[49] / 1e6, "p99_ms": cuts[98] / 1e6}),
        flush=True,
    )


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
