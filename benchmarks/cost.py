"""Measures the CPU time, SQL statements and Redis calls per guess, on PostgreSQL.

To compare with another commit, check it out, run ``make tools`` there, and set
``CODEMOJEX_BASELINE`` to its path. Each version gets its own bot process, worker, Valkey and
database. They run concurrently on one core, so that machine noise affects both equally.
"""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from statistics import median
from typing import Final

import uvloop
from redis.asyncio import Redis
from sqlalchemy import func, select, text

from benchmarks.crowd import Action, act_in_turn, wait_for_rows
from benchmarks.figure import Figure, compare
from benchmarks.processes import find_pids, open_installation, pin_to_one_core, read_cpu_s
from engine.ids import MESSAGE
from engine.lanes import Lanes
from engine.store.database import Database
from engine.store.tables import guesses, outbox_messages
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.installation import Installation, choose_public_settings, find_baseline_python
from testbed.player import Player, open_rounds
from testbed.waiting import wait_until

_CHATS: Final = 16
_PLAYERS_PER_CHAT: Final = 3
_TIMEOUT_MS: Final = 300_000
_STATEMENT: Final = re.compile(r"LOG:  (?:statement|execute \S+): (?!BEGIN|COMMIT|ROLLBACK)")


@dataclass(frozen=True, slots=True)
class _Metric:
    name: str
    unit: str


def measure(*, is_quick: bool) -> Iterator[Figure]:
    with pin_to_one_core(), ExitStack() as stack:
        installations = [stack.enter_context(open_installation(is_durable=False))]
        baseline_python = find_baseline_python()
        if baseline_python is not None:
            baseline = stack.enter_context(open_installation(is_durable=False))
            baseline.python = baseline_python
            installations.append(baseline)
        current, *baselines = uvloop.run(_play(installations, is_quick=is_quick))
    for metric, samples in current.samples.items():
        if baselines and metric in baselines[0].samples:
            others = baselines[0].samples[metric]
            yield compare(metric.name, metric.unit, samples, "baseline", others)
        else:
            yield Figure(metric.name, median(samples), metric.unit)


async def _play(installations: Sequence[Installation], *, is_quick: bool) -> list[_Version]:
    async with AsyncExitStack() as stack:
        versions = [await stack.enter_async_context(_start(each)) for each in installations]
        steps = [
            _Version.type_one_by_one,
            _Version.tap_one_by_one,
            _Version.end_rounds,
            _Version.flood,
            _Version.tap_together,
        ]
        turns = 1 if is_quick else 7
        for step in steps * turns:
            await asyncio.gather(*map(step, versions))
        for version in versions:
            await version.count_calls()
    return versions


@asynccontextmanager
async def _start(installation: Installation) -> AsyncIterator[_Version]:
    settings = choose_public_settings("webhook") | {"CODEMOJEX_CALLS_PER_SECOND": "0"}
    database = Database(installation.database_url)
    async with (
        FakeTelegram(is_unlimited=True) as telegram,
        Redis.from_url(installation.valkey.url) as redis,
    ):
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in ("bot", "worker"):
            await installation.start(name)
        version = _Version(installation, telegram, database, redis)
        await version.warm_up()
        yield version
        await asyncio.to_thread(installation.stop)
        await database.close()


class _Version:
    """A running version of the program. Each step adds to ``samples``."""

    def __init__(
        self, installation: Installation, telegram: FakeTelegram, database: Database, redis: Redis
    ) -> None:
        self.samples: dict[_Metric, list[float]] = defaultdict(list)
        self._installation = installation
        self._telegram = telegram
        self._database = database
        self._redis = redis
        self._players: list[Player] = []
        self._guesses = 0

    async def warm_up(self) -> None:
        owners = await open_rounds(self._telegram, self._database, _CHATS)
        for owner in owners * _PLAYERS_PER_CHAT:
            self._players.append(replace(owner, user=self._telegram.user("Player")))
        await self._guess_together(self._players, Player.type_guess)
        await self._guess_together(self._players, Player.tap_guess)

    async def type_one_by_one(self) -> None:
        async with self._measure_cpu("typed guess"):
            await self._guess_one_by_one(self._players * 3, Player.type_guess)

    async def tap_one_by_one(self) -> None:
        async with self._measure_cpu("guess entered with buttons"):
            await self._guess_one_by_one(self._players, Player.tap_guess)

    async def end_rounds(self) -> None:
        winners = await open_rounds(self._telegram, self._database, 2 * _CHATS)
        await self._guess_together(winners * 8, Player.type_guess)
        async with self._measure_cpu("winning guess"):
            await self._guess_one_by_one(
                winners, lambda each: each.type_emoji_ids(each.round.secret)
            )

    async def flood(self) -> None:
        async with self._measure_cpu("typed guess during a flood"):
            await self._guess_together(self._players * 30, Player.type_guess)

    async def tap_together(self) -> None:
        async with self._measure_cpu("guess entered with buttons, 48 concurrent players"):
            for _ in range(3):
                await self._guess_together(self._players, Player.tap_guess)

    async def count_calls(self) -> None:
        """Count the calls for each guess separately, so the median excludes background work."""
        await self._set_log_statement("all")
        for player in self._players:
            async with self._count_calls("typed guess"):
                await _wait_for_reply(player.chat, player.type_guess())
            async with self._count_calls("guess entered with buttons"):
                await _wait_for_reply(player.chat, player.tap_guess())
            self._guesses += 2
        await self._set_log_statement("none")

    async def _guess_one_by_one(self, players: Sequence[Player], guess: Action) -> None:
        for player in players:
            await _wait_for_reply(player.chat, guess(player))
        self._guesses += len(players)
        await wait_for_rows(self._database, outbox_messages, 0)

    async def _guess_together(self, players: Sequence[Player], guess: Action) -> None:
        """Send guesses with delivery paused, because a slower version would merge fewer replies."""
        messages = Lanes(self._redis, "cm.notify", job_kind=MESSAGE)
        await messages.pause_queue()
        await act_in_turn(players, guess)
        self._guesses += len(players)
        await wait_for_rows(self._database, guesses, self._guesses)
        await messages.resume_queue()
        await wait_for_rows(self._database, outbox_messages, 0)

    @asynccontextmanager
    async def _measure_cpu(self, name: str) -> AsyncIterator[None]:
        pids = find_pids(self._installation).values()
        guesses_before = self._guesses
        before_s = sum(map(read_cpu_s, pids))
        yield
        used_s = sum(map(read_cpu_s, pids)) - before_s
        per_guess_ms = 1_000 * used_s / (self._guesses - guesses_before)
        self.samples[_Metric(f"CPU time per {name}", "ms")].append(per_guess_ms)

    @asynccontextmanager
    async def _count_calls(self, name: str) -> AsyncIterator[None]:
        """Count statements without BEGIN and COMMIT. A Redis pipeline is a single call."""
        with self._installation.postgres.log.open() as log:
            log.read()
            before = await self._redis.info("stats")
            yield
            await asyncio.sleep(0.05)  # the worker cleans up after sending the reply
            after = await self._redis.info("stats")
            statements = len(_STATEMENT.findall(log.read()))
        calls = after["total_reads_processed"] - before["total_reads_processed"]
        self.samples[_Metric(f"SQL statements per {name}", "")].append(statements)
        self.samples[_Metric(f"Redis calls per {name}", "")].append(calls - 1)  # exclude our INFO

    async def _set_log_statement(self, value: str) -> None:
        async with self._database.autocommit() as sql:
            await sql.execute(text(f"ALTER SYSTEM SET log_statement = '{value}'"))
            await sql.execute(select(func.pg_reload_conf()))


async def _wait_for_reply(chat: Chat, request: Awaitable[object]) -> None:
    shown = len(chat.sent)
    await request
    await wait_until(lambda: len(chat.sent) > shown, "the chat has a reply", _TIMEOUT_MS)
