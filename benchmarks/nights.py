"""Measures quiet rooms while 1,000 groups play their nights and 10,000 reminders go out.

To choose the number of groups, run ``python -m benchmarks.nights GROUPS``.
"""

import asyncio
import random
import sys
import time
from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import partial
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
from engine.game.model import Account, ChatLocation
from engine.game.nights import EVERY_DAY, NightTime
from engine.ids import NODES, IdMinter
from engine.store import players, rooms, tables
from engine.store.database import Database
from engine.store.nights import schedules
from testbed.fake_telegram import Chat
from testbed.rounds import find_round_id, live_boards
from testbed.waiting import wait_until

_PLAYING_GROUPS: Final = 100
_ZONES: Final = ("UTC", "Asia/Kolkata", "Asia/Kathmandu")
"""Their hours begin at different times."""
_TIMEOUT_MS: Final = 30 * 60_000
_REMINDERS_PER_NIGHT: Final = 10
_GUESS_CHANCE: Final = 1 / 3
"""A group on its game night guesses this often, compared with an active group."""
_WIN_CHANCE: Final = 1 / 6


def measure(*, is_quick: bool, group_count: int = 1_000) -> Iterator[Figure]:
    if is_quick:
        group_count = 10
    for database in ["SQLite"] if is_quick else ["SQLite", "PostgreSQL"]:
        print(f"\n{group_count:,} game nights on {database}:", flush=True)
        while read_local_time().minute >= 27:  # the last would be too late
            time.sleep(1)
        with open_installation(database) as installation:
            yield from uvloop.run(
                _run(installation.database_url, group_count, 2 if is_quick else 20)
            )


async def _run(database_url: str, group_count: int, idle_s: int) -> list[Figure]:
    async with run_bot(list_versions()[0], database_url) as bot:
        return await bot.watch(_play(bot, Database(database_url), group_count, idle_s))


async def _play(bot: RunningBot, database: Database, group_count: int, idle_s: int) -> list[Figure]:
    telegram = bot.telegram
    owls = [Group(telegram, database) for _ in range(group_count)]
    lone = [telegram.private(telegram.user("Lone")) for _ in owls * _REMINDERS_PER_NIGHT]
    quiet = await bot.open_groups(_PLAYING_GROUPS)
    await _add_events(database, [each.chat for each in owls], lone)
    guessing = [repeat_steadily(group.type_guess) for group in quiet]
    nights = [repeat_steadily(partial(_play_night, group)) for group in owls]
    async with run_in_background(guessing + nights):
        began_s = time.monotonic()
        await asyncio.sleep(idle_s)
        figures = [await _time_replies("before", quiet, began_s)]
        began_s = time.monotonic()
        await _make_due(database)
        for name, chats in (("announcement", [each.chat for each in owls]), ("reminder", lone)):
            await wait_until(
                partial(_have_message, chats), f"each has its {name}", _TIMEOUT_MS, 500
            )
            figures.append(Figure(f"time until the last {name}", time.monotonic() - began_s, "s"))
        figures.append(await _time_replies("meanwhile", quiet, began_s))
    wins = sum("cracked it" in sent.text for group in owls for sent in group.chat.sent)
    print(f"  The nights had {sum(len(it.guesses) for it in owls):,} guesses and {wins:,} wins.")
    await database.close()
    return figures


def _have_message(chats: Sequence[Chat]) -> bool:
    return all(chat.sent for chat in chats)


async def _play_night(group: Group) -> None:
    if random.random() < _GUESS_CHANCE and any(map(find_round_id, live_boards(group.chat))):
        await group.read_round()
        await group.type_guess(is_right=random.random() < _WIN_CHANCE)


async def _add_events(database: Database, groups: Sequence[Chat], lone: Sequence[Chat]) -> None:
    due_ms = time.time_ns() // 1_000_000 + HOUR_MS
    mint = IdMinter(NODES - 1).mint
    async with database.transaction() as sql:
        for chat in groups:
            room = await rooms.lock_at(sql, ChatLocation(chat.id), mint)
            await rooms.update_chat(sql, room.chat_id, default_size="normal")
            await schedules.save(sql, room, NightTime(EVERY_DAY, 0), due_ms)
        for chat in lone:
            await rooms.lock_at(sql, ChatLocation(chat.id, is_private=True), mint)
            await players.save(sql, Account(chat.id, "Lone"), mint)


def read_local_time() -> datetime:
    """Return the time in the zone whose hour began last. A night may start 30 minutes late."""
    times = [datetime.now(load_zone(name)) for name in _ZONES]
    return min(times, key=lambda each: each.minute)


async def _make_due(database: Database) -> None:
    local = read_local_time()
    async with database.transaction() as sql:
        await sql.execute(sa.update(tables.chats).values(time_zone=str(local.tzinfo)))
        await sql.execute(sa.update(tables.game_nights).values(hour=local.hour, due_ms=0))
        reminders = sa.update(tables.chats).where(tables.chats.c.is_private)
        due_ms = int(local.timestamp() * 1_000)
        await sql.execute(reminders.values(digest_hour=local.hour, digest_ms=due_ms))


async def _time_replies(title: str, groups: Sequence[Group], began_s: float) -> Figure:
    guesses = select_since(began_s, (group.guesses for group in groups))
    await wait_for_replies(guesses, timeout_s=30)
    return Figure(f"quiet-room p95 latency, {title}", compute_percentile(guesses, 95).value_s, "s")


if __name__ == "__main__":
    for result in measure(is_quick=False, group_count=int(sys.argv[1])):
        print(result)
