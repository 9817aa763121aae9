"""How evenly taps load the three primaries of a cluster, by each node's own count of CPU time."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

import uvloop

from benchmarks.crowd import PRESSES_PER_GUESS, Player, act_in_turn, open_rounds
from benchmarks.figure import Figure, compare
from benchmarks.processes import open_installation
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation, choose_webhook_settings
from testbed.servers.cluster import Cluster

_PARTITION_COUNTS: Final = (1, 3, 8)
_ROOMS: Final = 200


def measure(*, is_quick: bool) -> Iterator[Figure]:
    guesses = 1 if is_quick else 5
    busiest_us = {}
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
        busiest_us[partitions] = max(costs_us)
        yield Figure(f"{title}: a press, CPU of the busiest node", max(costs_us), "us")
        yield Figure(f"{title}: share of the busiest node", max(costs_us) / total_us * 100, "%")
    what = "the busiest node's CPU per press, 3 partitions"
    yield compare(what, "us", [busiest_us[3]], "1 partition", [busiest_us[1]], aim="at most 0.75x")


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
        database = Database(installation.database_url)
        players = await open_rounds(telegram, database, _ROOMS)
        await database.close()
        before_s = _read_cpu_s(cluster)
        for _ in range(guesses):
            await act_in_turn(players, Player.tap_guess)
        after_s = _read_cpu_s(cluster)
        await asyncio.to_thread(installation.stop)
    presses = len(players) * guesses * PRESSES_PER_GUESS
    return [(end - start) / presses * 1e6 for start, end in zip(before_s, after_s, strict=True)]


def _read_cpu_s(cluster: Cluster) -> list[float]:
    infos = [cluster.execute(port, "INFO", "cpu") for port in cluster.list_primaries()]
    return [info["used_cpu_sys"] + info["used_cpu_user"] for info in infos]
