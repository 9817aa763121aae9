"""Digests for 50,000 chats, and their effect on the latency of guesses.

Telegram's rate limits apply. The same groups play before and while the digests are due.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Iterator, Sequence
from statistics import quantiles
from typing import Final

import uvloop
from sqlalchemy import text

from benchmarks.chats import Group, Waits
from benchmarks.figure import Figure
from benchmarks.processes import choose_webhook_settings, open_installation
from bot.runtime.startup import open_services
from bot.settings import load_settings
from engine.game.days import day_of
from engine.game.rules import DAILY, draw
from engine.game.themes import THEMES
from engine.service.daily.digests import write_digest
from engine.store.daily import add_code
from engine.store.database import Database
from engine.store.digests import find_due_chats
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.installation import Installation

_CHATS: Final = 50_000
_PLAYING: Final = 60
"""Active groups. Together they send six messages per second."""
_JOINING_S: Final = 15
_SETTLING_S: Final = 8
_DAYS: Final = 2
"""Past days on which two members of each chat played."""
_FILL: Final = (
    """
    INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable)
    SELECT 'CHT' || lpad(n::text, 11, '0'), -n, false, '', false FROM generate_series(1, :count) n
    """,
    """
    INSERT INTO rooms (id, chat, thread, paused_by_chat, paused_by_operator, board_sent_ms)
    SELECT 'ROM' || substr(id, 4), id, 0, false, false, 0 FROM chats
    """,
    """
    INSERT INTO players (id, account_ref, name)
    SELECT 'PLR' || lpad(n::text, 11, '0'), n, 'Player' FROM generate_series(1, 2 * :count) n
    """,
    """
    INSERT INTO daily_results (player, day, is_solved, guess_count, finished_ms)
    SELECT players.id, day, true, 4, 0 FROM players, dailies WHERE day < :today
    """,
    """
    INSERT INTO group_results (chat, day, player)
    SELECT 'CHT' || lpad(((account_ref + 1) / 2)::text, 11, '0'), day, players.id
    FROM players, dailies WHERE day < :today
    """,
    """
    INSERT INTO daily_members (chat, player, room, opened_ms)
    SELECT chat, player, 'ROM' || substr(chat, 4), CAST(day AS bigint) * 86400000
    FROM group_results WHERE day = :today - 1
    """,
    "ANALYZE",
)
_SKIP_FOREIGN_KEYS: Final = "SET LOCAL session_replication_role = replica"
"""Checking these would exceed the statement timeout."""
_MAKE_DUE: Final = """
UPDATE chats SET digest_hour = 0, digest_ms = CAST(substr(id, 4) AS bigint) WHERE title = ''
"""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    with open_installation(is_durable=False) as installation:
        yield from uvloop.run(_play(installation, seconds=20 if is_quick else 60))
        count = 500 if is_quick else 2_000
        written_s = uvloop.run(_write(installation, count))
    yield Figure("time to write 50,000 digests, by one worker", written_s * _CHATS / count, "s")


async def _play(installation: Installation, seconds: int) -> list[Figure]:
    """Let groups play, first without digests and then while those of all chats are due."""
    settings = choose_webhook_settings()
    waits: Waits = {"new boards": [], "answers": [], "reveals": []}
    database = Database(installation.database_url)
    async with FakeTelegram() as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        await _fill(database)
        owner = telegram.user("Owner")
        sleepers = [
            telegram.supergroup("Sleepers", owner) for _ in range(20 * (seconds + _SETTLING_S))
        ]
        await _assign_chat_refs(database, [chat.id for chat in sleepers])
        for name in ("bot", "worker"):
            await asyncio.to_thread(installation.start, name)
        groups = [Group(telegram, database, waits, number) for number in range(_PLAYING)]
        playing = [asyncio.create_task(group.play()) for group in groups]
        await asyncio.sleep(_JOINING_S)
        waits["answers"].clear()
        await asyncio.sleep(seconds)
        without_digests = waits["answers"].copy()
        async with database.transaction() as sql:
            await sql.execute(text(_MAKE_DUE))
        await asyncio.sleep(_SETTLING_S)  # the database flushes the changed rows
        waits["answers"].clear()
        sent_before = _count_reached(sleepers)
        await asyncio.sleep(seconds)
        sent = _count_reached(sleepers) - sent_before
        for task in playing:
            task.cancel()
        await asyncio.gather(*playing, return_exceptions=True)
        await asyncio.to_thread(installation.stop)
        await database.close()
        telegram.assert_clean()
    return [
        Figure("digests sent while 60 groups play", sent / seconds, "/s", aim="14"),
        *_compare("p50", 49, waits["answers"], without_digests),
        *_compare("p99", 98, waits["answers"], without_digests),
    ]


def _count_reached(chats: Sequence[Chat]) -> int:
    """Count the chats that have received their digest."""
    return len([chat for chat in chats if chat.sent])


def _compare(name: str, cut: int, with_digests: list[float], without: list[float]) -> list[Figure]:
    return [
        Figure(f"answers without digests, {name}", quantiles(without, n=100)[cut], "ms"),
        Figure(f"answers with digests, {name}", quantiles(with_digests, n=100)[cut], "ms"),
    ]


async def _fill(database: Database) -> None:
    """Create chats whose members have played on the last days."""
    today = day_of(time.time_ns() // 1_000_000)
    theme = THEMES["fruits"]
    async with database.transaction() as sql:
        for day in range(today - _DAYS, today):
            await add_code(sql, day, draw(theme, DAILY, random.Random(day)))
    for statement in _FILL:
        async with database.transaction() as sql:
            await sql.execute(text(_SKIP_FOREIGN_KEYS))
            await sql.execute(text(statement), {"count": _CHATS, "today": today})


async def _assign_chat_refs(database: Database, chat_refs: Sequence[int]) -> None:
    """Give the first chats IDs that exist in the fake Telegram."""
    change = text("UPDATE chats SET chat_ref = :new WHERE chat_ref = :old")
    numbers = [{"new": chat_ref, "old": -old} for old, chat_ref in enumerate(chat_refs, 1)]
    async with database.transaction() as sql:
        await sql.execute(change, numbers)


async def _write(installation: Installation, count: int) -> float:
    """Write digests as fast as one worker can, and return how many seconds that took."""
    settings = load_settings()
    async with open_services(
        settings, installation.valkey.url, installation.database_url
    ) as services:
        async with services.database.reading() as sql:
            due = await find_due_chats(sql, services.clock.now_ms(), count)
        assert len(due) == count
        began_at = time.perf_counter()
        for chat in due:
            await write_digest(services, chat)
        return time.perf_counter() - began_at
