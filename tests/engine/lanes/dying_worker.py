"""A worker process that records its jobs until it is killed. Its argument is a Redis URL."""

import asyncio
import sys

from redis.asyncio import Redis

from engine.lanes import Job, Lanes, Worker, WorkerOptions


async def main(url: str) -> None:
    async with Redis.from_url(url) as redis:

        async def handle(job: Job) -> None:
            await asyncio.sleep(0.002)
            await redis.sadd("done", job.id)

        lanes = Lanes(redis, "cm", job_kind="JOB", ceiling=4, max_attempts=None)
        await Worker(lanes, handle, WorkerOptions(lease_ms=300)).run(asyncio.Event())


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
