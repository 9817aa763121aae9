"""The shares of three backlogged rooms with the weights 8, 3 and 1, from polling to the answer."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

import uvloop
from pydantic import SecretStr

from benchmarks.figure import Figure
from benchmarks.processes import PROCESSES, open_installation
from bot.runtime.startup import open_services
from bot.settings import Settings, load_settings
from engine.service.core.context import Services
from engine.service.operators import actions
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.installation import Installation
from testbed.room import OLGA
from testbed.rounds import list_keys, live_boards, read_round, start_round
from testbed.waiting import wait_until

_WEIGHTS: Final = (8, 3, 1)
_PLAYERS: Final = 500
_BACKLOG: Final = 3_000
_MEASURED: Final = 2_400
"""Shares are read once the heaviest room has got this far, while all three have a backlog."""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    for database in ["SQLite"] if is_quick else PROCESSES:
        with open_installation(database) as installation:
            counts = uvloop.run(_play(installation, PROCESSES[database]))
        for what, by_weight in counts.items():
            for weight, count in by_weight.items():
                share = 100 * count / by_weight.total()
                aim = f"{100 * weight / sum(_WEIGHTS):.0f} ± 7"
                yield Figure(f"{what} at weight {weight}, {database}", share, "%", aim=aim)


async def _play(installation: Installation, processes: Sequence[str]) -> dict[str, Counter[int]]:
    url = installation.database_url
    settings = load_settings().model_copy(update={"database_url": SecretStr(url)})
    async with FakeTelegram() as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
        for name in processes:
            await installation.start(name)
        async with open_services(settings, installation.valkey.url, url) as services:
            chats = {}
            for weight in _WEIGHTS:
                chat = telegram.supergroup("Room", telegram.user("Ana"))
                await start_round(settings, chat, chat.owner, "classic 60")
                round_ = await read_round(settings, chat)
                await actions.set_room_limits(services, OLGA, round_.room, {"weight": weight})
                chats[weight] = chat
            counts = {"typed guesses": await _type(services, settings, chats)}
            counts["taps"] = await _tap(services, chats)
        await asyncio.to_thread(installation.stop)
    return counts


async def _type(services: Services, settings: Settings, chats: dict[int, Chat]) -> Counter[int]:
    async def count_scored() -> Counter[int]:
        scored: Counter[int] = Counter()
        for weight, chat in chats.items():
            scored[weight] = (await read_round(settings, chat)).guess_count
        return scored if scored[max(_WEIGHTS)] >= _MEASURED else Counter()

    await actions.set_global_pause(services, OLGA, is_paused=True)
    for chat in chats.values():
        probe = list_keys(live_boards(chat)[-1])[0] * 6
        for player in _create_players(chat) * (_BACKLOG // _PLAYERS):
            await chat.send(player, probe)
        await chat.telegram.updates.wait_until_acknowledged()
    await actions.set_global_pause(services, OLGA, is_paused=False)
    scored = await wait_until(count_scored, "most guesses are scored", poll_ms=50)
    for chat in chats.values():
        await actions.drain(services, OLGA, (await read_round(settings, chat)).room, None)
    return scored


async def _tap(services: Services, chats: dict[int, Chat]) -> Counter[int]:
    def count_answered() -> Counter[int]:
        answered = Counter(weight for weight, press in presses if press.answer.done())
        return answered if answered[max(_WEIGHTS)] >= _MEASURED else Counter()

    presses = []
    (queue,) = services.updates.queues
    await queue.pause_queue()
    for weight, chat in chats.items():
        board = live_boards(chat)[-1]
        for player in _create_players(chat) * (_BACKLOG // _PLAYERS):
            press = await chat.press(player, board, list_keys(board)[0])
            presses.append((weight, press))
        await chat.telegram.updates.wait_until_acknowledged()
    await queue.resume_queue()
    return await wait_until(count_answered, "most taps are answered", poll_ms=50)


def _create_players(chat: Chat) -> list[User]:
    return [chat.telegram.user("Player") for _ in range(_PLAYERS)]
