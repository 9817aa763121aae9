"""Waiting for work: who parks learns of a job at once, and nobody is lost with a connection."""

from __future__ import annotations

import asyncio
import random
import sys
import time

import pytest
from redis.asyncio import Redis
from redis.exceptions import ConnectionError as RedisConnectionError

from engine.lanes import Job, Lanes, State, Submission
from tests.lanes.naming import job, room
from tests.waiting import wait_until


@pytest.fixture(autouse=True)
def _long_parks(monkeypatch: pytest.MonkeyPatch) -> None:
    """A lost wake then costs more than any machine needs for one that is not lost."""
    monkeypatch.setattr("engine.lanes.lanes._PARK_MS", 4_500)


async def _take_one(lanes: Lanes) -> Job:
    jobs = await lanes.claim(1, 60_000)
    while not jobs:
        jobs = await lanes.claim(1, 60_000, block=True)
    return jobs[0]


async def _count_parked(redis: Redis) -> int:
    return int((await redis.info("clients"))["blocked_clients"])


async def test_as_many_wake_as_there_are_jobs(lanes: Lanes, redis: Redis) -> None:
    workers = [asyncio.create_task(_take_one(lanes)) for _ in range(20)]

    async def are_all_parked() -> bool:
        return await _count_parked(redis) == 20

    await wait_until(are_all_parked, "all are parked")
    async with asyncio.timeout(4):
        await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(20)])
        assert len({it.id for it in await asyncio.gather(*workers)}) == 20


async def test_no_wake_is_lost_between_looking_and_parking(lanes: Lanes) -> None:
    for number in range(1_000):
        taker = asyncio.create_task(_take_one(lanes))
        for _ in range(random.randint(0, 12)):
            await asyncio.sleep(0)
        await lanes.enqueue(room(1), job(number), b"")
        async with asyncio.timeout(4):
            await lanes.complete([await taker])


async def test_a_delay_or_a_hold_ends_a_park_in_time(lanes: Lanes) -> None:
    began_us = await lanes.now_us()
    await lanes.enqueue(room(1), job(1), b"", delay_ms=100)
    await lanes.enqueue(room(2), job(2), b"")
    await lanes.hold(room(2), 200)
    assert [(await _take_one(lanes)).id for _ in range(2)] == [job(1), job(2)]
    assert 200_000 <= await lanes.now_us() - began_us < 4_000_000


async def test_the_end_of_a_hold_wakes_a_worker(lanes: Lanes) -> None:
    await lanes.hold(room(1), 60_000)
    await lanes.enqueue(room(1), job(1), b"")
    taker = asyncio.create_task(_take_one(lanes))
    await lanes.hurry(room(1))
    async with asyncio.timeout(4):
        assert (await taker).id == job(1)


async def test_a_hold_without_end_lets_workers_wait(lanes: Lanes) -> None:
    await lanes.hold(room(1), sys.maxsize)
    assert await lanes.claim(1, 60_000) == []
    began_s = time.monotonic()
    await lanes.wait(50)
    assert time.monotonic() - began_s >= 0.05


async def test_a_pause_of_all_keeps_who_parks_and_its_end_wakes(lanes: Lanes) -> None:
    await lanes.pause_queue()
    await lanes.enqueue(room(1), job(1), b"")
    taker = asyncio.create_task(_take_one(lanes))
    await asyncio.sleep(0.05)
    assert not taker.done()
    await lanes.resume_queue()
    async with asyncio.timeout(4):
        assert (await taker).id == job(1)


async def test_a_broken_connection_is_an_error_and_the_next_call_works(
    lanes: Lanes, redis: Redis
) -> None:
    parked = asyncio.create_task(lanes.wait(60_000))
    await wait_until(lambda: _count_parked(redis), "it is parked")
    await redis.client_kill_filter(_type="normal", skipme=True)
    with pytest.raises(RedisConnectionError):
        await parked
    await lanes.enqueue(room(1), job(1), b"")
    assert len(await lanes.claim(1, 60_000)) == 1


async def test_a_cancellation_always_arrives_and_loses_no_job(lanes: Lanes) -> None:
    """redis-py on Python 3.11 drops a cancellation that comes as a send ends. Here most do."""
    seen: set[str] = set()

    async def take() -> None:
        while True:
            jobs = await lanes.claim(1, 60_000)
            seen.update(it.id for it in jobs)
            await lanes.complete(jobs)

    for number in range(500):
        await lanes.enqueue(room(1), job(number), b"")
        taker = asyncio.create_task(take())
        for _ in range(random.randint(0, 30)):
            await asyncio.sleep(0)
        taker.cancel()
        with pytest.raises(asyncio.CancelledError):
            async with asyncio.timeout(4):
                await taker
    left = {
        it.id
        for state in (State.WAITING, State.IN_FLIGHT)
        for it in await lanes.browse(state, room(1), 500)
    }
    assert seen | left == {job(number) for number in range(500)}
