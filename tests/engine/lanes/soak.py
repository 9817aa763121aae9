"""Runs random queue operations against a real server and compares it with a reference model.

``python -m tests.engine.lanes.soak --steps 100000 --seed 7``
"""

import argparse
import asyncio
import random
import tempfile
import time
from collections.abc import Callable, Coroutine
from dataclasses import fields
from pathlib import Path
from typing import Any

from redis.asyncio import Redis

from bot.runtime.valkey import EmbeddedValkey
from engine.lanes import Job, Lanes, Submission
from engine.lanes.scripts import Scripts
from tests.engine.lanes.model import Model, count_by_group
from tests.engine.lanes.naming import job, player, room
from tests.engine.lanes.state import BASE, State, check_invariants, read_state, travel

GROUPS = [room(number) for number in range(6)]
LANES = [player(number) for number in range(4)]
CAP, LANE_CAP = 20, 6


class Soak:
    """One run.

    Args:
        redis: an empty server.
        seed: determines everything except the backoff of failed jobs.
    """

    def __init__(self, redis: Redis, seed: int) -> None:
        self._redis = redis
        self._random = random.Random(seed)
        max_attempts = (3, None, 2)[seed // 2 % 3]
        is_exclusive = seed % 2 == 1
        jobs_per_cycle = self._random.choice([6, 16, 200]) if is_exclusive else None
        ceiling = 100 if is_exclusive else self._random.choice([1, 3])
        reserve_percent = 30 if seed % 3 else 0
        self._lanes = Lanes(
            redis,
            "cm",
            job_kind="JOB",
            ceiling=ceiling,
            is_exclusive=is_exclusive,
            jobs_per_cycle=jobs_per_cycle,
            cap=CAP,
            lane_cap=LANE_CAP,
            reserve_percent=reserve_percent,
            max_attempts=max_attempts,
        )
        self._model = Model(
            ceiling=ceiling,
            cap=CAP,
            lane_cap=LANE_CAP,
            reserve_percent=reserve_percent,
            max_attempts=max_attempts or 0,
            jobs_per_cycle=jobs_per_cycle,
        )
        self._claimed: list[Job] = []
        self._jobs = 0
        self._actual: State | None = None
        # Runs with small claims build up long backlogs.
        self._max_claimed = self._random.choice([2, 4, 12])

    async def run(self, steps: int) -> None:
        """Run random operations, and compare the server with the model after each."""
        verbs: list[tuple[Callable[[], Coroutine[Any, Any, None]], int]] = [
            (self._enqueue, 30),
            (self._claim, 30),
            (self._complete, 20),
            (self._release, 4),
            (self._retry, 8),
            (self._extend, 2),
            (self._travel, 10),
            (self._change_a_limit, 25),
            (self._operate, 5),
        ]
        choices, weights = zip(*verbs, strict=True)
        for step in range(steps):
            verb = self._random.choices(choices, weights)[0]
            try:
                await verb()
                await self._compare()
            except Exception as error:
                error.add_note(f"step {step}: {verb.__name__}")
                raise

    async def _compare(self) -> None:
        actual, expected = self._actual or await read_state(self._redis), self._model.state
        self._actual = None
        expected.gactive, expected.gscheduled = (
            count_by_group(expected.active),
            count_by_group(expected.schedule),
        )
        check_invariants(actual, self._lanes.ceiling, is_exclusive=self._lanes.is_exclusive)
        for field in fields(actual):
            if field.name not in {"state", "wake"}:
                assert getattr(actual, field.name) == getattr(expected, field.name), field.name
        assert int(actual.state.get("expirations", 0)) == self._model.expirations
        assert int(actual.state.get("failures", 0)) == self._model.failures

    async def _now(self, ticks: int = 0) -> int:
        """Return the time of the last script, which reserved ``ticks`` microseconds."""
        self._actual = await read_state(self._redis)
        self._model.due = self._actual.schedule
        return int(self._actual.state.get("clock", 0)) - ticks

    def _group(self) -> str:
        return self._random.choice(GROUPS)

    def _some_claimed(self) -> list[Job]:
        """Sample claimed jobs, with both valid and stale leases."""
        self._claimed = self._claimed[-40:]
        return self._random.sample(
            self._claimed, min(len(self._claimed), self._random.randint(1, 6))
        )

    async def _enqueue(self) -> None:
        chance = self._random.random
        submissions = []
        for _ in range(self._random.randint(1, 6)):
            self._jobs += 1
            submissions.append(
                Submission(
                    self._group(),
                    job(self._jobs if chance() < 0.9 else self._random.randint(1, self._jobs)),
                    b"payload",
                    lane=self._random.choice([None, *LANES]),
                    delay_ms=self._random.randint(1, 5_000) if chance() < 0.1 else 0,
                    dedup=f"a {self._random.randint(1, 50)}" if chance() < 0.1 else None,
                    ignores_cap=chance() < 0.1,
                )
            )
        admissions = await self._lanes.enqueue_many(submissions)
        assert admissions == self._model.enqueue(submissions, await self._now(len(submissions)))

    async def _claim(self) -> None:
        count = self._random.randint(1, self._max_claimed)
        lease_ms = self._random.randint(1, 20_000)
        max_groups = None
        if self._lanes.is_exclusive and self._random.random() < 0.3:
            count = self._random.choice([count, 20, 100])
            max_groups = self._random.randint(1, 6)
        jobs = await self._lanes.claim(count, lease_ms, max_groups=max_groups)
        expected = self._model.claim(count, lease_ms, await self._now(1), max_groups)
        assert [it.id for it in jobs] == expected
        self._claimed += jobs

    async def _complete(self) -> None:
        jobs = self._some_claimed()
        await self._lanes.complete(jobs)
        self._model.complete(jobs, await self._now())

    async def _release(self) -> None:
        jobs = self._some_claimed()
        error = self._random.choice(["", "it is locked"])
        await self._lanes.release(jobs, error=error)
        self._model.release(jobs, error, await self._now())

    async def _retry(self) -> None:
        delay_ms = self._random.choice([None, None, 0, 2_000])
        for it in self._some_claimed()[:1]:
            settlement = await self._lanes.retry(it, "it failed", delay_ms=delay_ms)
            assert settlement is self._model.retry(it, "it failed", delay_ms, await self._now())

    async def _extend(self) -> None:
        jobs = self._some_claimed()
        held = await self._lanes.extend(jobs, 5_000)
        assert held == self._model.extend(jobs, 5_000, await self._now())

    async def _travel(self) -> None:
        await travel(self._redis, self._random.choice([10, 1_000, 5_000]))

    async def _change_a_limit(self) -> None:
        lanes, model, group = self._lanes, self._model, self._group()
        match self._random.randint(1, 9):
            case 1:
                ceiling = self._random.choice([None, 1, 2, 2, 5])
                await lanes.limit(group, ceiling)
                model.limit(group, ceiling, await self._now())
            case 2:
                weight = self._random.choice([None, 2, 5, 30])
                await lanes.weight(group, weight)
                model.weight(group, weight)
            case 3:
                caps = self._random.choice([None, 5]), self._random.choice([None, 2])
                await lanes.cap(group, *caps)
                model.cap(group, *caps)
            case 4:
                await lanes.hold(group, 900)
                model.hold(group, 900, await self._now())
            case 5:
                await lanes.pause(group)
                model.pause(group, await self._now())
            case 6 | 7:
                await lanes.resume(group)
                model.resume(group, await self._now())
            case 8:
                await Scripts(lanes.server, BASE).run("prioritize", group, 3_000 * 1000)
                model.prioritize(group, 3_000, await self._now())
            case _:
                model.is_paused = not model.is_paused and self._random.random() < 0.3
                await (lanes.pause_queue() if model.is_paused else lanes.resume_queue())

    async def _operate(self) -> None:
        lanes, model, group = self._lanes, self._model, self._group()
        match self._random.randint(1, 8):
            case 1:
                lane = self._random.choice([None, *LANES])
                assert await lanes.drain(group, lane) == model.drain(group, lane)
            case 2:
                assert await lanes.delete_group(group) == model.delete_group(group)
            case 3 | 4:
                dead = [entry[14:] for entry in model.state.dead]
                redriven = await lanes.redrive(dead)
                assert redriven == model.redrive(dead, await self._now()) == len(dead)
            case 5:
                assert await lanes.audit() == []
            case _:
                job_id, lane = (
                    job(self._random.randint(max(self._jobs - 30, 0), self._jobs)),
                    self._random.choice(LANES),
                )
                was_moved = await lanes.reassign(job_id, group, lane)
                assert was_moved == model.reassign(job_id, group, lane, await self._now())


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=100_000)
    parser.add_argument("--seed", type=int, default=time.time_ns() % 1_000_000)
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as data_dir,
        EmbeddedValkey(Path(data_dir), options={"appendonly": "no"}) as server,
    ):
        async with Redis.from_url(server.url) as redis:
            for seed in range(options.seed, options.seed + options.steps // 1_000):
                await redis.flushall()
                await Soak(redis, seed).run(1_000)
                print(f"seed {seed}: 1000 steps match the model", flush=True)  # noqa: T201


if __name__ == "__main__":
    asyncio.run(main())
