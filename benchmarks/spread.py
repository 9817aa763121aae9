"""How much work taps leave the busiest Valkey: alone, or among three or six primaries.

Each node counts its own CPU time. Used by docs/scaling.md.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple

import uvloop
from redis import Redis

from benchmarks.crowd import PRESSES_PER_GUESS, act_in_turn
from benchmarks.figure import Figure, compare
from benchmarks.processes import open_installation
from bot.runtime.valkey import EmbeddedValkey
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation, choose_webhook_settings
from testbed.player import Player, open_rounds
from testbed.ports import reserve_port
from testbed.servers.cluster import Cluster


class _Setup(NamedTuple):
    primaries: int
    partitions: int


class _Work(NamedTuple):
    """A node's CPU time, and its reads from sockets. A pipeline needs only one read."""

    cpu_us: float
    reads: float


_ROOMS: Final = 200
_GUESSES: Final = 3
_SINGLE: Final = _Setup(1, 1)
_SETUPS: Final = (_SINGLE, _Setup(3, 1), _Setup(3, 3), _Setup(6, 1), _Setup(6, 3), _Setup(6, 6))


def measure(*, is_quick: bool) -> Iterator[Figure]:
    busiest_us = defaultdict(list)
    total_us = defaultdict(list)
    reads = defaultdict(list)
    for _ in range(1 if is_quick else 3):
        for setup in _SETUPS:
            nodes = _run(setup)
            busiest_us[setup].append(max(node.cpu_us for node in nodes))
            total_us[setup].append(sum(node.cpu_us for node in nodes))
            reads[setup].append(sum(node.reads for node in nodes))
    for setup in _SETUPS:
        title = f"{setup.primaries} primaries, {setup.partitions} partitions: a press"
        aim = "0.4x with the best partitions" if setup.primaries == 6 else ""
        what = f"{title}, busiest node"
        yield compare(what, "us", busiest_us[setup], "one Valkey", busiest_us[_SINGLE], aim=aim)
        yield compare(f"{title}, all nodes", "us", total_us[setup], "one Valkey", total_us[_SINGLE])
        yield Figure(f"{title}, round trips", median(reads[setup]), "")


def _run(setup: _Setup) -> list[_Work]:
    with (
        open_installation(is_durable=False) as installation,
        _start_primaries(installation.home, setup.primaries) as ports,
    ):
        return uvloop.run(_tap(installation, ports, setup.partitions))


@contextmanager
def _start_primaries(home: Path, count: int) -> Iterator[list[int]]:
    """Yield their ports. A single Valkey also uses TCP, which costs more than a Unix socket."""
    if count > 1:
        with Cluster(home, primaries=count) as cluster:
            yield cluster.list_primaries()
        return
    port = reserve_port()
    options = {"bind": "127.0.0.1", "port": str(port), "appendfsync": "no"}
    with EmbeddedValkey(home / "single", options=options):
        yield [port]


async def _tap(installation: Installation, ports: Sequence[int], partitions: int) -> list[_Work]:
    """Let a player tap in each room. Return each node's work per press."""
    settings = choose_webhook_settings()
    settings["REDIS_URL"] = f"redis://127.0.0.1:{ports[0]}"
    settings["CODEMOJEX_PARTITIONS"] = str(partitions)
    async with FakeTelegram(is_unlimited=True) as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in ("bot", "worker"):
            await installation.start(name)
        database = Database(installation.database_url)
        players = await open_rounds(telegram, database, _ROOMS)
        await database.close()
        before = list(map(_read_work, ports))
        for _ in range(_GUESSES):
            await act_in_turn(players, Player.tap_guess)
        after = list(map(_read_work, ports))
        await asyncio.to_thread(installation.stop)
    presses = len(players) * _GUESSES * PRESSES_PER_GUESS
    return [
        _Work((end.cpu_us - start.cpu_us) / presses, (end.reads - start.reads) / presses)
        for start, end in zip(before, after, strict=True)
    ]


def _read_work(port: int) -> _Work:
    with Redis("127.0.0.1", port) as redis:
        info: Any = redis.info()
    cpu_s = info["used_cpu_sys"] + info["used_cpu_user"]
    return _Work(cpu_s * 1e6, info["total_reads_processed"])
