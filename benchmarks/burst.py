"""Measures how a burst of new players affects running games, with one process on each database.

A thousand players open the daily puzzle simultaneously, as if a large channel had shared its link.
Until the last of them has a board, other groups keep typing guesses, pressing buttons and pausing.
"""

import asyncio
import time
from collections.abc import Iterator, Sequence
from typing import Final

import uvloop

from benchmarks.comparison.bots import Bot, RunningBot, list_versions, run_bot
from benchmarks.crowd import run_in_background
from benchmarks.figure import Figure
from benchmarks.latency import (
    OVERLOADED,
    Request,
    compute_percentile,
    detect_overload,
    select_since,
    wait_for_replies,
)
from benchmarks.players import BOARD_ICON, INTERVAL_S, Group, TimedChat, repeat_steadily
from benchmarks.processes import open_installation

_GROUPS_PER_ACTION: Final = 100
_PAUSE_INTERVAL_S: Final = 0.5
_REPLY_TIMEOUT_S: Final = 20
_BURST_TIMEOUT_S: Final = 300
_PERCENTILES: Final = {"median": 50, "p95": 95, "max": 100}


def measure(*, is_quick: bool) -> Iterator[Figure]:
    player_count = 200 if is_quick else 1_000
    for database in ["SQLite"] if is_quick else ["SQLite", "PostgreSQL"]:
        for bot in list_versions():
            print(f"\n{bot.name} on {database}, {player_count:,} new players:", flush=True)
            with open_installation(database) as installation:
                yield from uvloop.run(_run(bot, installation.database_url, player_count))


async def _run(bot: Bot, database_url: str, player_count: int) -> list[Figure]:
    async with run_bot(bot, database_url) as running:
        return await running.watch(_play(running, player_count))


async def _play(bot: RunningBot, player_count: int) -> list[Figure]:
    typing = await bot.open_groups(_GROUPS_PER_ACTION)
    tapping = await bot.open_groups(_GROUPS_PER_ACTION)
    pausing = await bot.open_groups(_GROUPS_PER_ACTION)
    users = [bot.telegram.user("Newcomer") for _ in range(player_count)]
    chats = [TimedChat(bot.telegram.private(user)) for user in users]
    actions = [group.type_guess for group in typing] + [group.press_button for group in tapping]
    async with run_in_background(map(repeat_steadily, actions)):
        await asyncio.sleep(INTERVAL_S)
        began_s = time.monotonic()
        starts = await asyncio.gather(
            *(it.send_command("/start today", BOARD_ICON) for it in chats)
        )
        async with run_in_background([_pause_one_by_one(pausing)]):
            is_overloaded = await detect_overload(wait_for_replies(starts, _BURST_TIMEOUT_S))
    if is_overloaded:
        print(f"The latencies below are too high, because {OVERLOADED}.")
    guesses = select_since(began_s, (group.guesses for group in typing))
    presses = select_since(began_s, (group.presses for group in tapping))
    pauses = select_since(began_s, (group.commands for group in pausing))
    await wait_for_replies(guesses + presses + pauses, _REPLY_TIMEOUT_S)
    return [
        *_summarize("other groups: guess latency", guesses),
        *_summarize("other groups: button press latency", presses),
        *_summarize("other groups: /pause latency", pauses),
        *_summarize("new players: time to first board", starts),
    ]


async def _pause_one_by_one(groups: Sequence[Group]) -> None:
    for group in groups:
        await group.send_command("/pause", "paused")
        await asyncio.sleep(_PAUSE_INTERVAL_S)


def _summarize(title: str, requests: Sequence[Request]) -> Iterator[Figure]:
    for name, percent in _PERCENTILES.items():
        latency = compute_percentile(requests, percent)
        unit = "s or more (replies are missing)" if latency.is_lower_bound else "s"
        yield Figure(f"{title}, {name}", latency.value_s, unit)
