"""Reads and changes the rooms, queues, messages and heartbeats of ``Services``."""

import json
from collections.abc import Callable, Sequence
from copy import replace

from sqlalchemy import Table, func, select

from bot.telegram.client.rate_limiter import Priority, RateLimiter
from engine import redis_keys
from engine.game.messages import Message, OutgoingMessage
from engine.game.model import ChatLocation
from engine.ids import UPDATE, PlayerId, RoomId
from engine.lanes import NO_CAP, Job, Lanes, RedisClient, Submission
from engine.service.core.context import Services
from engine.service.core.queues.updates import group_of_chat
from engine.service.core.telemetry.traffic import TrafficMeter
from engine.service.operators import drains
from engine.service.operators.cutoff import Cutoff
from engine.service.operators.floods import FloodRecorder
from engine.service.operators.status import get_room
from testbed.room import OLGA, Room

PassTime = Callable[[int], None]
"""The fixture ``pass_time``, which takes milliseconds."""


async def open_room(
    services: Services, tg_chat_id: int, title: str = "", guesses: int = 0, thread_id: int = 0
) -> tuple[Room, RoomId]:
    """Open a round, and send Ana's guesses."""
    room = Room(services, tg_chat_id, thread_id=thread_id, has_topics=bool(thread_id))
    if title:
        room.location = replace(room.location, title=title)
    await room.post("/newgame")
    for number in range(guesses):
        await room.post(await room.wrong(number))
    return room, (await room.round()).room_id


async def count_rows(services: Services, table: Table) -> int:
    async with services.database.reading() as sql:
        return int((await sql.execute(select(func.count()).select_from(table))).scalar_one())


async def claim(services: Services, most: int = 200, lease_ms: int = 30_000) -> Sequence[Job]:
    """Claim guesses as a score worker would. Requires a single partition."""
    (lanes,) = services.guesses.queues
    return await lanes.claim(most, lease_ms)


async def dead_letter_all(services: Services, error: str) -> None:
    """Fail all queued guesses until they become dead letters."""
    while jobs := await claim(services):
        for job in jobs:
            await services.guesses.of(job.group).retry(job, error, delay_ms=0)


def contents(messages: Sequence[OutgoingMessage]) -> list[Message]:
    return [message.content for message in messages]


async def queue_updates(services: Services, tg_chat_id: int, count: int) -> None:
    """Enqueue ``count`` updates from one sender in a chat."""
    group = group_of_chat(tg_chat_id)
    jobs = [Submission(group, services.ids.mint(UPDATE), b"{}") for _ in range(count)]
    await services.updates.enqueue_many(jobs, lane_cap=NO_CAP)


async def report_process(
    services: Services, roles: str, pending_at_telegram: int | None = None
) -> None:
    """Write a heartbeat with the given roles, such as ``bot worker``."""
    services.heartbeat.record.roles = roles.split()
    services.heartbeat.record.pending_at_telegram = pending_at_telegram
    await services.heartbeat.beat()


async def report_traffic(
    services: Services, per_second: dict[int, int], *, is_dropped: bool = False
) -> None:
    """Write a heartbeat with these updates per second, by chat ID."""
    meter = services.metrics.traffic = TrafficMeter()
    counts = {(tg_chat_id, 0): rate * 10 for tg_chat_id, rate in per_second.items()}
    meter.updates.update(counts)
    if is_dropped:
        meter.dropped.update(counts)
    await services.heartbeat.write()


async def record_flood(services: Services, tg_chat_id: int) -> None:
    """Record a flood of 12,000 updates per minute, which has ended."""
    recorder = FloodRecorder(services)
    for per_second in ({tg_chat_id: 200}, {tg_chat_id: 200}, {}):
        await report_traffic(services, per_second)
        await recorder.record_peak()


async def has_stopped(redis: RedisClient, node: int) -> bool:
    """Whether the bot or worker with this node number has written its last heartbeat."""
    record = await redis.get(redis_keys.heartbeat(node))
    return record is not None and not json.loads(record)["roles"]


async def age_jobs(services: Services, queue: str, seconds: int) -> None:
    """Advance the clock of a queue, such as ``cm.updates``, so that its jobs are older."""
    now_us = await Lanes(services.redis, queue, job_kind=UPDATE).inspector.now_us()
    await services.redis.hset(f"emq:{{{queue}}}:state", "clock", now_us + seconds * 1_000_000)


async def slow_down(services: Services) -> None:
    """Report so many 429s that the bot slows down to 28 calls a second, for a minute."""
    await services.redis.set(redis_keys.RECENT_SLOWDOWN, "")
    await services.redis.set(redis_keys.EXCESS_REJECTIONS, 199)
    await RateLimiter(services.redis, None).end_call(ChatLocation(-1), Priority.REPLY, 1_000)


async def drain_room(
    services: Services, room_id: RoomId, player_id: PlayerId | None = None
) -> drains.JobCounts:
    """Delete what a room has queued, as an operator does."""
    drain = drains.Drain(
        [await get_room(services, room_id)], player_id, await Cutoff.read(services)
    )
    return await drains.delete(services, OLGA, drain)
