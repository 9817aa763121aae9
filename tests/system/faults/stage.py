"""A running bot with its workers, on which actions are played one after another."""

import asyncio
import io
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager, redirect_stdout
from dataclasses import dataclass, field
from typing import Any, Final

import httpx
from pydantic import SecretStr
from redis import Redis
from sqlalchemy import select

from bot.composition.process import serve_telegram
from engine.store.database import Database
from engine.store.tables import installation, metadata
from testbed.fake_telegram import FakeTelegram
from testbed.ports import reserve_port
from tests.bot.running import make_settings
from tests.system.faults.calls import Calls
from tests.system.faults.clock import Clock

_BREAK_S: Final = 100
"""Longer than the interval of any background loop."""
_RETRY_S: Final = 5
"""Within this time, a background loop repeats a step that failed."""
_RECOVERY_S: Final = 30
_SELECTS: Final = {name: select(table) for name, table in metadata.tables.items()}
_DELETES: Final = [
    table.delete() for table in reversed(metadata.sorted_tables) if table is not installation
]


@dataclass(frozen=True, slots=True)
class Servers:
    """Resources shared by all runs. ``start_s`` is the queue time at which each run starts."""

    redis: Redis
    redis_url: str
    database_url: str
    clock: Clock
    calls: Calls
    start_s: int


@dataclass(slots=True)
class Stage:
    """A running bot. ``answers`` collects responses outside the chats, such as Mini App scores."""

    servers: Servers
    telegram: FakeTelegram
    database: Database
    http: httpx.AsyncClient
    bot: asyncio.Task[None]
    lasting_keys: set[bytes] = field(default_factory=set)
    answers: list[object] = field(default_factory=list)

    async def prepare[T](self, act: Awaitable[T]) -> T:
        """Do something without faults, and wait until the bot has dealt with it."""
        acting = asyncio.ensure_future(act)
        try:
            await self._settle(acting)
        finally:
            acting.cancel()
        return acting.result()

    async def step[T](self, act: Awaitable[T]) -> T:
        """Like ``prepare``, but from now on calls are recorded, and may fail."""
        calls = self.servers.calls
        calls.step = (calls.step or 0) + 1
        return await self.prepare(act)

    async def wait(self, seconds: int) -> None:
        """A step in which only time passes."""
        calls = self.servers.calls
        calls.step = (calls.step or 0) + 1
        await self.servers.clock.skip(seconds)
        await self.servers.clock.skip(_RETRY_S)
        await self.prepare(asyncio.sleep(0))

    async def run_sweeps(self) -> None:
        """Let each background loop run, also through the short waits between its batches."""
        await self.servers.clock.skip(_BREAK_S)
        for _ in range(4):
            await self.servers.clock.skip(0.2)

    async def read_tables(self, *names: str) -> dict[str, list[dict[str, Any]]]:
        """Return the rows of the named tables, or of all."""
        tables = {}
        async with self.database.reading() as sql:
            for name in names or _SELECTS:
                rows = await sql.execute(_SELECTS[name])
                tables[name] = [dict(row) for row in rows.mappings()]
        return tables

    async def clear(self) -> None:
        """Delete all data from the previous run and reset the clock. The next run gets new IDs."""
        servers = self.servers
        servers.calls.step = None
        self.answers.clear()
        self.telegram.chats.clear()
        self.telegram.presses.clear()
        await _delete_rows(self.database)
        keys: Any = servers.redis.keys()
        with servers.redis.pipeline() as pipeline:
            for key in keys:
                if key not in self.lasting_keys:
                    pipeline.delete(key)
                elif key.endswith(b"}:state"):
                    pipeline.hset(key, mapping={"clock": servers.start_s * 1_000_000, "ahead": 0})
            pipeline.execute()
        await servers.clock.skip(_BREAK_S)  # lets the bot resync its clock and timers

    async def _settle(self, acting: asyncio.Future[Any]) -> None:
        clock = self.servers.clock
        await clock.wait_until_quiet()
        for _ in range(_RECOVERY_S):
            if self.bot.done():
                raise AssertionError(f"the bot exited with {self.bot.exception()!r}")
            if acting.done() and not await self._find_work():
                return
            await clock.skip(1)
        left = await self._find_work() or "the player's request"
        raise AssertionError(f"after {_RECOVERY_S} s, work is still pending: {left}")

    async def _find_work(self) -> object:
        if self.telegram.updates:
            return "an update at Telegram"
        if queues := self.servers.redis.keys("emq:*}:jobs"):
            return queues
        tables = await self.read_tables("outbox_messages")
        return tables["outbox_messages"]


async def _delete_rows(database: Database) -> None:
    async with database.transaction() as sql:
        for delete in _DELETES:
            await sql.execute(delete)


@asynccontextmanager
async def open_stage(servers: Servers, *, is_polling: bool) -> AsyncIterator[Stage]:
    """Run the bot and its workers in this process, like ``codemojex up``."""
    address = f"127.0.0.1:{reserve_port()}"
    changes: dict[str, Any] = {
        "database_url": SecretStr(servers.database_url),
        "database_pool": 2,  # a fault may close all connections, and new ones are expensive
        "calls_per_second": 1_000,
    }
    if not is_polling:
        changes |= {"listen": address, "public_url": f"http://{address}", "update_mode": "webhook"}
    redis_url = f"{servers.redis_url}?socket_timeout=1e9"  # a blocked claim must outlast a skip
    async with (
        FakeTelegram(is_unlimited=True) as telegram,
        httpx.AsyncClient(base_url=f"http://{address}", timeout=1e9, trust_env=False) as http,
    ):
        database = Database(servers.database_url)
        telegram.has_mini_app = True
        servers.calls.step = None
        servers.redis.flushall()
        await _delete_rows(database)
        settings = make_settings(telegram, **changes)
        stop = asyncio.Event()
        serving = serve_telegram(settings, redis_url, stop, is_bot=True, is_worker=True)
        stage = Stage(servers, telegram, database, http, asyncio.create_task(serving))
        try:
            with redirect_stdout(io.StringIO()) as output:
                while "is ready" not in output.getvalue():
                    await stage.wait(_BREAK_S)
            await stage.wait(_BREAK_S)  # the background loops create their keys
            keys: Any = servers.redis.keys()
            stage.lasting_keys = set(keys)
            yield stage
        finally:
            servers.calls.step = None
            stop.set()
            await asyncio.wait([stage.bot])
            await database.close()
