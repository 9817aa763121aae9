"""How evenly taps load the three primaries of a cluster, by each node's own count of CPU time."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Final

import uvloop

from benchmarks.crowd import Player, act_in_turn, read_known_round
from benchmarks.figure import Figure
from benchmarks.processes import choose_webhook_settings, open_installation
from engine.store.database import Database
from tests.bot.telegram.guessing import live_boards
from tests.support.fake_telegram import FakeTelegram
from tests.support.installation import Installation
from tests.support.servers.cluster import Cluster
from tests.support.waiting import wait_until

_PARTITION_COUNTS: Final = (1, 3, 8)
_ROOMS: Final = 200
_PRESSES_PER_GUESS: Final = 6


def measure(*, is_quick: bool) -> Iterator[Figure]:
    guesses = 1 if is_quick else 5
    for partitions in _PARTITION_COUNTS:
        with (
            open_installation(is_durable=False) as installation,
            Cluster(installation.home) as cluster,
        ):
            costs_us = uvloop.run(_tap(installation, cluster, partitions, guesses))
        title = f"{partitions} partitions"
        for number, cost_us in enumerate(costs_us, start=1):
            yield Figure(f"{title}: a press, CPU of node {number}", cost_us, "us")
        total_us = sum(costs_us)
        yield Figure(f"{title}: a press, CPU of all nodes", total_us, "us")
        yield Figure(f"{title}: share of the busiest node", max(costs_us) / total_us * 100, "%")


async def _tap(
    installation: Installation, cluster: Cluster, partitions: int, guesses: int
) -> list[float]:
    """Let each player tap ``guesses``. Return each node's CPU time per press, in microseconds."""
    settings = choose_webhook_settings()
    settings |= {"REDIS_URL": cluster.url, "CODEMOJEX_PARTITIONS": str(partitions)}
    async with FakeTelegram(is_unlimited=True) as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in ("bot", "worker"):
            await asyncio.to_thread(installation.start, name)
        players = await _open_rounds(telegram, installation.database_url)
        before_s = _read_cpu_s(cluster)
        for _ in range(guesses):
            await act_in_turn(players, Player.tap_guess)
        after_s = _read_cpu_s(cluster)
        await asyncio.to_thread(installation.stop)
    presses = len(players) * guesses * _PRESSES_PER_GUESS
    return [(end - start) / presses * 1e6 for start, end in zip(before_s, after_s, strict=True)]


async def _open_rounds(telegram: FakeTelegram, database_url: str) -> list[Player]:
    """Return one player in each room."""
    chats = [telegram.supergroup("Room", telegram.user("Owner")) for _ in range(_ROOMS)]
    for chat in chats:
        await chat.send(chat.owner, "/newgame normal 60")
    for chat in chats:
        await wait_until(partial(live_boards, chat), "the board is sent", 120_000, poll_ms=100)
    players = []
    database = Database(database_url)
    for chat in chats:
        round_ = await read_known_round(database, chat)
        players.append(Player(chat.owner, chat, round_))
    await database.close()
    return players


def _read_cpu_s(cluster: Cluster) -> list[float]:
    infos = [cluster.execute(port, "INFO", "cpu") for port in cluster.list_primaries()]
    return [info["used_cpu_sys"] + info["used_cpu_user"] for info in infos]
