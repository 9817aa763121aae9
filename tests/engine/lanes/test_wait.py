"""Blocking waits: wake-ups, broken connections and cancellation."""

import asyncio
import time

import pytest
from redis.asyncio import Redis
from redis.exceptions import ConnectionError as RedisConnectionError

from engine.lanes import Job, Lanes, State, Submission
from testbed.waiting import TIMEOUT_S, wait_until
from tests.engine.lanes.naming import job, room


@pytest.fixture(autouse=True)
def _long_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a lost wake-up exceed the tests' timeouts."""
    monkeypatch.setattr("engine.lanes.lanes._MAX_WAIT_MS", 60_000)


async def _take_one(lanes: Lanes) -> Job:
    jobs = await lanes.claim(1, 60_000)
    while not jobs:
        jobs = await lanes.claim(1, 60_000, block=True)
    return jobs[0]


async def _count_blocked(redis: Redis) -> int:
    return int((await redis.info("clients"))["blocked_clients"])


async def test_one_worker_wakes_per_job(lanes: Lanes, redis: Redis) -> None:
    workers = [asyncio.create_task(_take_one(lanes)) for _ in range(20)]

    async def are_all_blocked() -> bool:
        return await _count_blocked(redis) == 20

    await wait_until(are_all_blocked, "all are blocked")
    async with asyncio.timeout(TIMEOUT_S):
        await lanes.enqueue_many([Submission(room(1), job(number), b"") for number in range(20)])
        assert len({it.id for it in await asyncio.gather(*workers)}) == 20


async def test_no_wake_up_is_lost_between_claims(lanes: Lanes) -> None:
    for number in range(65):
        taker = asyncio.create_task(_take_one(lanes))
        for _ in range(number % 13):
            await asyncio.sleep(0)
        await lanes.enqueue(room(1), job(number), b"")
        async with asyncio.timeout(TIMEOUT_S):
            taken = await taker
        assert taken.id == job(number)
        await lanes.complete([taken])


async def test_wait_ends_when_a_delay_or_hold_expires(lanes: Lanes) -> None:
    began_us = await lanes.inspector.now_us()
    await lanes.enqueue(room(1), job(1), b"", delay_ms=100)
    await lanes.enqueue(room(2), job(2), b"")
    await lanes.hold(room(2), 200)
    assert {(await _take_one(lanes)).id for _ in range(2)} == {job(1), job(2)}
    assert 200_000 <= await lanes.inspector.now_us() - began_us < TIMEOUT_S * 1_000_000


async def test_hold_expiry_wakes_a_worker(lanes: Lanes) -> None:
    await lanes.hold(room(1), 60_000)
    await lanes.enqueue(room(1), job(1), b"")
    taker = asyncio.create_task(_take_one(lanes))
    await lanes.enqueue_many([Submission(room(1), job(2), b"", prioritize=True)])
    async with asyncio.timeout(TIMEOUT_S):
        assert (await taker).id == job(1)


async def test_endless_hold_does_not_cause_busy_polling(
    lanes: Lanes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.lanes.lanes._MAX_WAIT_MS", 50)
    await lanes.hold(room(1), 10**12)
    assert await lanes.claim(1, 60_000) == []
    began_s = time.monotonic()
    await lanes.claim(1, 60_000, block=True)
    assert time.monotonic() - began_s >= 0.05


async def test_paused_queue_blocks_workers_until_resumed(lanes: Lanes, redis: Redis) -> None:
    await lanes.pause_queue()
    await lanes.enqueue(room(1), job(1), b"")
    taker = asyncio.create_task(_take_one(lanes))
    await wait_until(lambda: _count_blocked(redis), "it is blocked")
    assert not taker.done()
    await lanes.resume_queue()
    async with asyncio.timeout(TIMEOUT_S):
        assert (await taker).id == job(1)


async def test_broken_connection_raises_and_next_call_reconnects(
    lanes: Lanes, redis: Redis
) -> None:
    blocked = asyncio.create_task(lanes.claim(1, 60_000, block=True))
    await wait_until(lambda: _count_blocked(redis), "it is blocked")
    await redis.client_kill_filter(_type="normal", skipme=True)
    with pytest.raises(RedisConnectionError):
        await blocked
    await lanes.enqueue(room(1), job(1), b"")
    assert len(await lanes.claim(1, 60_000)) == 1


async def test_cancellation_propagates_and_loses_no_job(lanes: Lanes) -> None:
    """The cancellation hits every step of a call, including the end of a send."""
    seen: set[str] = set()

    async def take() -> None:
        while True:
            jobs = await lanes.claim(1, 60_000)
            seen.update(it.id for it in jobs)
            await lanes.complete(jobs)

    for number in range(155):
        await lanes.enqueue(room(1), job(number), b"")
        taker = asyncio.create_task(take())
        for _ in range(number % 31):
            await asyncio.sleep(0)
        taker.cancel()
        with pytest.raises(asyncio.CancelledError):
            async with asyncio.timeout(TIMEOUT_S):
                await taker
    left = {
        it.id
        for state in (State.WAITING, State.IN_FLIGHT)
        for it in await lanes.inspector.browse(state, room(1), 500)
    }
    assert seen | left == {job(number) for number in range(155)}
