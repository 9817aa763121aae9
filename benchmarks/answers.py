"""Single guesses: Telegram posts one, a worker scores it, and the bot answers in the chat.

A bot, a worker, Valkey and PostgreSQL run as in production. Each guess gets its own chat because,
in one chat, several answers share a message.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Sequence
from statistics import median
from typing import Final

import uvloop

from benchmarks.figure import Figure
from benchmarks.processes import choose_webhook_settings, find_pids, open_installation, read_cpu_s
from engine.store import rooms as room_store, rounds as round_store
from engine.store.database import Database
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.installation import Installation
from testbed.waiting import wait_until

_CHATS: Final = 16
_SETTINGS: Final = {"CODEMOJEX_CALLS_PER_SECOND": "0"}


def measure(*, is_quick: bool) -> Iterator[Figure]:
    """Measure the CPU time of a single guess, and guesses answered per second."""
    runs = 3 if is_quick else 10
    with open_installation() as installation:
        cpu_ms, per_second = uvloop.run(_play(installation, runs))
    yield Figure("CPU of all processes for a single guess", median(cpu_ms), "ms")
    yield Figure("single guesses answered, one worker", median(per_second), "/s", aim="130")


async def _play(installation: Installation, runs: int) -> tuple[list[float], list[float]]:
    settings = _SETTINGS | choose_webhook_settings()
    cpu_ms = []
    per_second = []
    async with FakeTelegram(is_unlimited=True) as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in ("bot", "worker"):
            await asyncio.to_thread(installation.start, name)
        chats = [telegram.supergroup("Room", telegram.user("Ana")) for _ in range(_CHATS)]
        guesses = await _open_rounds(Database(installation.database_url), chats)
        await _guess_by_turns(chats, guesses, 5)  # warm-up: prepares statements, creates players
        for _ in range(runs):
            cpu_s = _sum_cpu_s(installation)
            for chat in chats * 4:
                await _guess(chat, guesses[chat])
            cpu_ms.append((_sum_cpu_s(installation) - cpu_s) / len(chats * 4) * 1000)
            began_s = time.perf_counter()
            await _guess_by_turns(chats, guesses, 15)
            per_second.append(len(chats) * 15 / (time.perf_counter() - began_s))
        await asyncio.to_thread(installation.stop)
    return cpu_ms, per_second


async def _open_rounds(database: Database, chats: Sequence[Chat]) -> dict[Chat, str]:
    """Open a round in each chat, and return a wrong guess for it."""
    for chat in chats:
        await chat.send(chat.owner, "/newgame classic 1440")
    for chat in chats:
        await chat.wait_for("Be the first")
    async with database.reading() as sql:
        rooms = await room_store.find_rooms(sql, [(chat.id, 0) for chat in chats])
        rounds = await round_store.find_open(sql, [room.id for room in rooms.values()])
    await database.close()
    guesses = {}
    for chat in chats:
        round_ = rounds[rooms[chat.id, 0].id]
        guesses[chat] = "".join(round_.theme.emoji_of(round_.secret[::-1]))
    return guesses


async def _guess_by_turns(chats: Sequence[Chat], guesses: dict[Chat, str], count: int) -> None:
    async def play(chat: Chat) -> None:
        for _ in range(count):
            await _guess(chat, guesses[chat])

    await asyncio.gather(*map(play, chats))


async def _guess(chat: Chat, guess: str) -> None:
    """Send a guess, and wait until the chat shows the answer."""
    shown = len(chat.sent)
    await chat.send(chat.owner, guess)
    await wait_until(lambda: len(chat.sent) > shown, "the chat shows the answer")


def _sum_cpu_s(installation: Installation) -> float:
    return sum(read_cpu_s(pid) for pid in find_pids(installation).values())
