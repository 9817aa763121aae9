"""Startup time of ``codemojex up`` with 50,000 open rooms versus 100.

All rooms are on a plan, so each needs its limits after a restart of Valkey. One round is due before
each start, and more become due one after the other until the limits are restored.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

import uvloop
from redis.asyncio import Redis

from benchmarks.figure import Figure, compare
from benchmarks.processes import DATABASES, open_installation
from engine import redis_keys
from engine.game.model import Limits, Round
from engine.game.rules import SIZES, draw
from engine.game.themes import THEMES
from engine.ids import ROUND, IdMinter, RoomId, RoundId
from engine.store import plans, rounds
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation
from testbed.plans import add_rooms_on_plan
from testbed.waiting import wait_until

_FEW_ROOMS: Final = 100
_MIN_ENDS: Final = 3
_MAX_WAIT_MS: Final = 60_000


@dataclass(frozen=True, slots=True)
class _Start:
    """``restored_s`` counts from the line "is ready". Workers look for due rounds once a second."""

    ready_s: float
    slowest_end_s: float
    restored_s: float


def measure(*, is_quick: bool) -> Iterator[Figure]:
    for database in DATABASES:
        with open_installation(database) as installation:
            yield from uvloop.run(_play(installation, database, 5_000 if is_quick else 50_000))


async def _play(installation: Installation, database: str, count: int) -> list[Figure]:
    async with FakeTelegram() as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
        rooms = _Rooms(installation, telegram)
        await rooms.add(_FEW_ROOMS)
        few = await rooms.measure_start()
        await rooms.add(count - _FEW_ROOMS)
        many = await rooms.measure_start()
        installation.restart_valkey()
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
        restarted = await rooms.measure_start()
        await rooms.database.close()
    title = f"{database}, {count:,} rooms"
    return [
        *_compare(title, many, few),
        *_compare(f"{title}, new Valkey", restarted, few),
        Figure(f"{title}, new Valkey: limits restored", restarted.restored_s, "s"),
    ]


def _compare(title: str, start: _Start, few: _Start) -> list[Figure]:
    beside = f"{_FEW_ROOMS} rooms"
    return [
        compare(f"{title}: ready", "s", [start.ready_s], beside, [few.ready_s], aim="5"),
        compare(f"{title}: slowest end", "s", [start.slowest_end_s], beside, [few.slowest_end_s]),
    ]


class _Rooms:
    def __init__(self, installation: Installation, telegram: FakeTelegram) -> None:
        self.database = Database(installation.database_url)
        self._installation = installation
        self._telegram = telegram
        self._ids = IdMinter(0)
        self._open_rounds: list[RoundId] = []

    async def add(self, count: int) -> None:
        """Write rooms with open rounds into the database."""
        owner = self._telegram.user("Owner")
        chat_refs = [self._telegram.supergroup("Room", owner).id for _ in range(count)]
        async with self.database.transaction() as sql:
            await plans.save(sql, "gold", Limits(weight=3, ceiling=20, cap=10_000))
            for room in await add_rooms_on_plan(sql, self._ids.mint, "gold", chat_refs):
                round_ = _build_round(RoundId(self._ids.mint(ROUND)), room)
                await rounds.add(sql, round_)
                self._open_rounds.append(round_.id)

    async def measure_start(self) -> _Start:
        due = await self._make_round_due()
        began_at = time.perf_counter()
        await self._installation.start("up")
        ready_at = time.perf_counter()
        ends_s = [await self._time_end(due)]
        while len(ends_s) < _MIN_ENDS or not await self._has_limits():
            due = await self._make_round_due()
            ends_s.append(await self._time_end(due))
        restored_s = time.perf_counter() - ready_at
        await asyncio.to_thread(self._installation.stop)
        return _Start(ready_at - began_at, max(ends_s), restored_s)

    async def _make_round_due(self) -> RoundId:
        round_id = self._open_rounds.pop()
        async with self.database.transaction() as sql:
            await rounds.update(sql, round_id, deadline_ms=0)
        return round_id

    async def _time_end(self, round_id: RoundId) -> float:
        async def is_over() -> bool:
            async with self.database.reading() as sql:
                round_ = await rounds.find(sql, round_id)
            return round_ is not None and round_.over_ms is not None

        began_at = time.perf_counter()
        await wait_until(is_over, "the round has ended", _MAX_WAIT_MS, poll_ms=20)
        return time.perf_counter() - began_at

    async def _has_limits(self) -> bool:
        async with Redis.from_url(self._installation.valkey.url) as redis:
            server = await redis.info("server")
            return await redis.get(redis_keys.LIMITS_SYNCED) == str(server["run_id"]).encode()


def _build_round(round_id: RoundId, room: RoomId) -> Round:
    now_ms = time.time_ns() // 1_000_000
    drawn = draw(THEMES["fruits"], SIZES["easy"], random.SystemRandom())
    return Round(
        id=round_id,
        room=room,
        number=1,
        size=SIZES["easy"],
        theme=THEMES["fruits"],
        keyboard=drawn.keyboard,
        secret=drawn.secret,
        nonce=drawn.nonce,
        commitment=drawn.commitment,
        opened_ms=now_ms,
        minutes=60,
        deadline_ms=now_ms + 60 * 60_000,
    )
