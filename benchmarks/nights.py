"""Measures how running games fare while the game nights of 5,000 other groups start."""

import asyncio
import time
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final

import sqlalchemy as sa
import uvloop

from benchmarks.comparison.bots import RunningBot, list_versions, run_bot
from benchmarks.crowd import run_in_background
from benchmarks.figure import Figure
from benchmarks.latency import compute_percentile, select_since, wait_for_replies
from benchmarks.players import Group, repeat_steadily
from benchmarks.processes import open_installation
from engine.game.days import HOUR_MS, load_zone
from engine.game.model import ChatLocation
from engine.game.nights import EVERY_DAY, NightTime
from engine.ids import NODES, IdMinter
from engine.store import game_nights, rooms, tables
from engine.store.database import Database
from testbed.fake_telegram import Chat
from testbed.waiting import wait_until

_PLAYING_GROUPS: Final = 100
_ZONES: Final = ("UTC", "Asia/Kolkata", "Asia/Kathmandu")
"""Their hours begin at different times."""
_TIMEOUT_MS: Final = 30 * 60_000


def measure(*, is_quick: bool) -> Iterator[Figure]:
    group_count = 40 if is_quick else 5_000
    for database in ["SQLite"] if is_quick else ["SQLite", "PostgreSQL"]:
        print(f"\n{group_count:,} game nights on {database}:", flush=True)
        while _read_local_time().minute >= 28 - group_count // 600:  # the last would be too late
            time.sleep(1)
        with open_installation(database) as installation:
            yield from uvloop.run(
                _run(installation.database_url, group_count, 2 if is_quick else 20)
            )


async def _run(database_url: str, group_count: int, idle_s: int) -> list[Figure]:
    async with run_bot(list_versions()[0], database_url) as bot:
        return await bot.watch(_play(bot, Database(database_url), group_count, idle_s))


async def _play(bot: RunningBot, database: Database, group_count: int, idle_s: int) -> list[Figure]:
    admin = bot.telegram.user("Admin")
    chats = [bot.telegram.supergroup("Night owls", admin) for _ in range(group_count)]
    playing = await bot.open_groups(_PLAYING_GROUPS)
    await _add_nights(database, chats)
    async with run_in_background(repeat_steadily(group.type_guess) for group in playing):
        began_s = time.monotonic()
        await asyncio.sleep(idle_s)
        before = await _time_replies("before", playing, began_s)
        began_s = time.monotonic()
        await _make_due(database)
        await wait_until(lambda: all(it.sent for it in chats), "all have a board", _TIMEOUT_MS, 500)
        spread = Figure("time until the last board", time.monotonic() - began_s, "s")
        during = await _time_replies("meanwhile", playing, began_s)
    await database.close()
    return [before, during, spread]


async def _add_nights(database: Database, chats: Sequence[Chat]) -> None:
    due_ms = time.time_ns() // 1_000_000 + HOUR_MS
    mint = IdMinter(NODES - 1).mint
    async with database.transaction() as sql:
        for chat in chats:
            room = await rooms.lock_at(sql, ChatLocation(chat.id), mint)
            await game_nights.save(sql, room, NightTime(EVERY_DAY, 0), due_ms)


def _read_local_time() -> datetime:
    """Return the time in the zone whose hour began last. A night may start 30 minutes late."""
    times = [datetime.now(load_zone(name)) for name in _ZONES]
    return min(times, key=lambda each: each.minute)


async def _make_due(database: Database) -> None:
    local = _read_local_time()
    async with database.transaction() as sql:
        await sql.execute(sa.update(tables.chats).values(time_zone=str(local.tzinfo)))
        await sql.execute(sa.update(tables.game_nights).values(hour=local.hour, due_ms=0))


async def _time_replies(title: str, groups: Sequence[Group], began_s: float) -> Figure:
    guesses = select_since(began_s, (group.guesses for group in groups))
    await wait_for_replies(guesses, timeout_s=30)
    return Figure(f"quiet-room p95 latency, {title}", compute_percentile(guesses, 95).value_s, "s")
