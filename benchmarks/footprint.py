"""Measures memory and disk usage per process, guess and round, for docs/scaling.md.

Groups of four play a ``normal`` round, first with ``codemojex up`` on SQLite, and then with a bot
process and a worker on PostgreSQL.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

import uvloop
from redis.asyncio import Redis
from sqlalchemy import column, text

from benchmarks.crowd import PLAYERS_PER_GROUP, Action, act_in_turn, wait_for_rows
from benchmarks.figure import Figure
from benchmarks.processes import PROCESSES, open_installation, read_resident_bytes
from bot.composition.services import open_services
from bot.settings import load_settings
from engine.service.core.context import Services
from engine.store.tables import guesses, outbox_messages
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation, choose_public_settings
from testbed.player import Player, open_rounds

_GUESSES_PER_STEP: Final = 5
"""Guesses per player for each input method: buttons and typing."""
_POSTGRESQL_BYTES: Final = "SELECT pg_total_relation_size(CAST(:name AS text))"
_SQLITE_BYTES: Final = """
    SELECT sum(pgsize) AS size FROM dbstat JOIN sqlite_schema USING (name) WHERE tbl_name = :name
"""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    for database in PROCESSES:
        with open_installation(database) as installation:
            yield from uvloop.run(_play(installation, database, groups=5 if is_quick else 200))


async def _play(installation: Installation, database: str, groups: int) -> list[Figure]:
    settings = choose_public_settings("webhook")
    urls = (installation.valkey.url, installation.database_url)
    async with (
        FakeTelegram(is_unlimited=True) as telegram,
        open_services(load_settings(), *urls, is_migrating=True) as services,
    ):
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in PROCESSES[database]:
            await installation.start(name)
        owners = await open_rounds(telegram, services.database, groups)
        players = [replace(it, user=telegram.user("Player")) for it in owners * PLAYERS_PER_GROUP]
        run = _Run(installation, services, telegram, database)
        await run.play_in_chats(players)
        await run.crack_codes(players[:groups])
        await run.measure_sizes()
        await asyncio.to_thread(installation.stop)
    return run.figures


class _Run:
    """The steps of the benchmark. Each adds to ``figures``."""

    def __init__(
        self, installation: Installation, services: Services, telegram: FakeTelegram, title: str
    ) -> None:
        self.figures: list[Figure] = []
        self._database = services.database
        (self._messages,) = services.messages.queues
        self._installation = installation
        self._telegram = telegram
        self._title = title
        self._guesses = 0

    async def play_in_chats(self, players: Sequence[Player]) -> None:
        await self._guess(players, Player.tap_guess)
        await self._guess(players, Player.type_guess)

    async def crack_codes(self, winners: Sequence[Player]) -> None:
        self._guesses += len(winners)
        for winner in winners:
            await winner.type_emoji_ids(winner.round.secret)
        await self._wait_until_idle()

    async def measure_sizes(self) -> None:
        for name, process in self._installation.processes.items():
            self._add_figure(
                f"resident memory of `codemojex {name}`",
                read_resident_bytes(process.pid) / 1e6,
                "MB",
            )
        groups = len(self._telegram.chats)
        await self._measure_tables("guess", self._guesses, "guesses")
        await self._measure_tables("round", groups, "rounds", "standings")
        await self._measure_idempotency_keys()

    async def _measure_tables(self, what: str, count: int, *tables: str) -> None:
        """Measure tables with their indexes."""
        statement = _POSTGRESQL_BYTES if self._database.is_postgresql else _SQLITE_BYTES
        query = text(statement).columns(column("size"))
        size = 0
        async with self._database.reading() as sql:
            for table in tables:
                size += (await sql.execute(query, {"name": table})).scalar_one()
        self._add_figure(f"database size per {what}", size / count, "bytes")

    async def _measure_idempotency_keys(self) -> None:
        size = 0
        async with Redis.from_url(self._installation.valkey.url) as redis:
            for key in await redis.keys("emq:*:d:*"):
                size += await redis.memory_usage(key) or 0
        self._add_figure("Valkey memory per guess", size / self._guesses, "bytes")

    async def _guess(self, players: Sequence[Player], action: Action) -> None:
        """Send guesses with delivery paused, because a slow machine would merge fewer replies."""
        self._guesses += len(players) * _GUESSES_PER_STEP
        await self._messages.pause_queue()
        for _ in range(_GUESSES_PER_STEP):
            await act_in_turn(players, action)
        await wait_for_rows(self._database, guesses, self._guesses)
        await self._messages.resume_queue()
        await self._wait_until_idle()

    async def _wait_until_idle(self) -> None:
        await wait_for_rows(self._database, guesses, self._guesses)
        await wait_for_rows(self._database, outbox_messages, 0)

    def _add_figure(self, what: str, value: float, unit: str) -> None:
        self.figures.append(Figure(f"{self._title}: {what}", value, unit))
