"""Webhook throughput: guesses accepted and scored per second.

The bot, a worker, Valkey and PostgreSQL run as in production, with fsync. The fake Telegram sends
as many concurrent requests as the real one.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Sequence
from statistics import median
from typing import Any, Final

import uvloop
from sqlalchemy import func, select
from telegram import Bot, Update

from benchmarks.figure import Figure, compare
from benchmarks.processes import choose_webhook_settings, open_installation, read_cpu_s
from engine.store import rooms as room_store, rounds as round_store
from engine.store.database import Database
from engine.store.tables import guesses
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.installation import Installation

_CHATS: Final = 400
"""Telegram posts a chat's messages one at a time, so concurrency needs many chats."""
_PLAYERS: Final = 2 * _CHATS
_CONNECTIONS: Final = 100
_UNBOUNDED: Final = {"CODEMOJEX_ROOM_CAP": "1000000", "CODEMOJEX_PLAYER_CAP": "1000000"}

Updates = Sequence[dict[str, Any]]


def measure(*, is_quick: bool) -> Iterator[Figure]:
    """Measure throughput, and compare a request's cost with the library's parsing time."""
    with open_installation() as installation:
        runs = uvloop.run(_play(installation, *((1, 4_000) if is_quick else (5, 20_000))))
    yield Figure("guesses posted and on their lanes, one bot", median(runs["posted"]), "/s")
    yield Figure("guesses posted, scored and committed, one worker", median(runs["scored"]), "/s")
    yield compare(
        "CPU of the bot for a guess", "us", runs["cpu_us"], "Update.de_json", runs["parse_us"]
    )


async def _play(installation: Installation, runs: int, size: int) -> dict[str, list[float]]:
    settings = _UNBOUNDED | choose_webhook_settings()
    results: dict[str, list[float]] = {"posted": [], "cpu_us": [], "parse_us": [], "scored": []}
    async with FakeTelegram(is_unlimited=True) as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        await asyncio.to_thread(installation.start, "bot")
        load = await _Load.prepare(telegram, Database(installation.database_url))
        bot = installation.processes["bot"].pid
        await load.post(load.guess(_PLAYERS))  # warm-up: creates the players
        for _ in range(runs):
            updates = load.guess(size)
            results["parse_us"].append(_parse_us(updates[:2_000]))
            began_s = time.perf_counter()
            cpu_s = read_cpu_s(bot)
            await load.post(updates)
            results["posted"].append(size / (time.perf_counter() - began_s))
            results["cpu_us"].append((read_cpu_s(bot) - cpu_s) / size * 1e6)
        await asyncio.to_thread(installation.start, "worker")
        await load.wait_until_scored()
        for _ in range(runs):
            updates = load.guess(size)
            began_s = time.perf_counter()
            await load.post(updates)
            await load.wait_until_scored()
            results["scored"].append(size / (time.perf_counter() - began_s))
        await asyncio.to_thread(installation.stop)
    return results


class _Load:
    """Players who take turns to send wrong guesses."""

    def __init__(self, telegram: FakeTelegram, database: Database, wrong: dict[Chat, str]) -> None:
        self._telegram = telegram
        self._database = database
        self._wrong = wrong
        self._players = [telegram.user(f"Player {number}") for number in range(_PLAYERS)]
        self._sent = 0

    @classmethod
    async def prepare(cls, telegram: FakeTelegram, database: Database) -> _Load:
        """Open a round in each chat."""
        chats = [telegram.supergroup("Room", telegram.user("Owner")) for _ in range(_CHATS)]
        for chat in chats:
            await chat.send(chat.owner, "/newgame classic 1440")
        await telegram.updates.wait_until_acknowledged()
        async with database.reading() as sql:
            rooms = await room_store.find_rooms(sql, [(chat.id, 0) for chat in chats])
            rounds = await round_store.find_open(sql, [room.id for room in rooms.values()])
        codes = {chat: rounds[rooms[chat.id, 0].id] for chat in chats}
        wrong = {
            chat: "".join(round_.theme.emoji_of(round_.secret[::-1]))
            for chat, round_ in codes.items()
        }
        return cls(telegram, database, wrong)

    def guess(self, count: int) -> Updates:
        """Build the guesses for Telegram to post."""
        updates = []
        chats = list(self._wrong)
        for number in range(self._sent, self._sent + count):
            chat = chats[number % _CHATS]
            player = self._players[number % _PLAYERS]
            message = chat.create_message(player, self._wrong[chat])
            updates.append({"update_id": number, "message": message.to_dict()})
        self._sent += count
        return updates

    async def post(self, updates: Updates) -> None:
        """Post everything, over as many connections as the bot allows."""
        waiting = iter(updates)

        async def post_by_turns() -> None:
            webhook = self._telegram.updates.webhook
            assert webhook is not None
            for update in waiting:
                while True:
                    try:
                        status = await webhook.post(update)
                    except (OSError, EOFError):  # the bot may close idle connections
                        continue
                    assert status == 200, f"the bot answered {status}"
                    break

        await asyncio.gather(*(post_by_turns() for _ in range(_CONNECTIONS)))

    async def wait_until_scored(self) -> None:
        """Return once every guess is committed."""
        count = 0
        while count < self._sent:
            await asyncio.sleep(0.01)
            async with self._database.reading() as sql:
                count = (await sql.execute(select(func.count()).select_from(guesses))).scalar_one()


def _parse_us(updates: Updates) -> float:
    """Time how long python-telegram-bot takes to parse an update."""
    bot = Bot("1:none")
    began_s = time.process_time()
    for update in updates:
        Update.de_json(update, bot)
    return (time.process_time() - began_s) / len(updates) * 1e6
