"""Starts, monitors and kills the bot processes under test."""

import asyncio
import gc
import os
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import aiosqlite
from pydantic_core import to_json

from benchmarks.plain import game
from benchmarks.players import Group
from benchmarks.processes import read_cpu_s
from bot.errors import ProgramError
from bot.runtime.valkey import EmbeddedValkey
from bot.runtime.valkey.embedded import end_with_this_process
from bot.web.server import raise_file_limit
from engine.store.database import Database
from testbed import large_tables
from testbed.fake_telegram import FakeTelegram
from testbed.installation import find_baseline_python
from testbed.servers.postgres import PostgresServer, read_last_line

ROUND_TRIP_MS: Final = 100
_MAX_SILENCE_S: Final = 60
_POSTGRES_DEFAULTS: Final = {
    "fsync": "on",
    "synchronous_commit": "on",
    "full_page_writes": "on",
    "shared_buffers": "128MB",
}
_REPLY_METHODS: Final = ("sendMessage", "editMessageText", "answerCallbackQuery")


@dataclass(frozen=True, slots=True)
class Bot:
    """A bot under test.

    Attributes:
        library: The modules that it imports, or None for Codemojex.
        is_compose: Whether it runs as in ``docker-compose.yml``, with a worker and PostgreSQL.
    """

    name: str
    command: tuple[str, ...]
    library: str | None = None
    is_compose: bool = False

    def build_command(self, verb: str) -> tuple[str, ...]:
        """Return another command of this Codemojex version, such as ``migrate``."""
        return *self.command[:-1], verb

    def find_import_error(self) -> str | None:
        """Return the error from importing ``library``, or None if the import succeeds."""
        if self.library is None:
            return None
        command = [sys.executable, "-c", f"import {self.library}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return read_last_line(done.stderr) if done.returncode else None


CODEMOJEX: Final = Bot("Codemojex", (sys.executable, "-m", "bot.cli", "up"))
QUEUED_BOT: Final = Bot(
    "Queued bot", (sys.executable, "-m", "benchmarks.plain.queued_bot"), "aiogram, taskiq_redis"
)
PLAIN_BOT: Final = Bot("Plain bot", (sys.executable, "-m", "benchmarks.plain.plain_bot"), "aiogram")
RATE_LIMITED_BOT: Final = Bot("Rate-limited bot", (*PLAIN_BOT.command, "--rate-limit"), "aiogram")


def list_versions() -> list[Bot]:
    """Return Codemojex from this checkout, and from ``CODEMOJEX_BASELINE`` if that is set."""
    python = find_baseline_python()
    if python is None:
        return [CODEMOJEX]
    return [CODEMOJEX, Bot("Baseline", (python, "-m", "bot.cli", "up"))]


def list_stacks() -> list[Bot]:
    """Return each of ``list_versions`` as one process on SQLite, and as the Compose stack."""
    stacks = []
    for bot in list_versions():
        stacks.append(Bot(f"{bot.name} on SQLite", bot.command))
        stacks.append(Bot(f"{bot.name} on Compose", bot.build_command("bot"), is_compose=True))
    return stacks


class BotFailedError(ProgramError):
    """A bot has crashed or stopped replying."""

    def __init__(self, bot: Bot, symptom: str, log: Path) -> None:
        last_line = read_last_line(log.read_text())
        super().__init__(f"{bot.name} {symptom}. Its log ends with: {last_line}")


@dataclass(frozen=True, slots=True)
class CpuTimes:
    """Cumulative user and system CPU time. ``bot_s`` includes the worker of the Compose stack."""

    bot_s: float
    valkey_s: float
    postgres_s: float = 0

    @property
    def total_s(self) -> float:
        return self.bot_s + self.valkey_s + self.postgres_s


class RunningBot:
    """A bot process with its own simulated Telegram and database."""

    def __init__(
        self,
        bot: Bot,
        telegram: FakeTelegram,
        home: Path,
        valkey: EmbeddedValkey,
        database_url: str,
        *,
        postgres: PostgresServer | None,
    ) -> None:
        self.telegram = telegram
        self.is_plain = bot.library is not None and bot != QUEUED_BOT
        self._bot = bot
        self._home = home
        self._log = home / "bot.log"
        self._valkey = valkey
        self._postgres = postgres
        self._database = None if bot.library else Database(database_url)
        inherited = {
            name: value for name, value in os.environ.items() if not name.startswith("CODEMOJEX_")
        }
        self._environment = inherited | {
            "TELEGRAM_TOKEN": telegram.token,
            "CODEMOJEX_TELEGRAM_API": telegram.url,
            "DATABASE_URL": database_url,
            "REDIS_URL": valkey.url,
        }
        self.restart()

    async def watch[T](self, measuring: Coroutine[None, None, T]) -> T:
        """Return the result of a measurement, or cancel it if the bot fails.

        Raises:
            BotFailedError: If the process exits, or sends no reply for a minute.
        """
        task = asyncio.create_task(measuring)
        replies = self._count_replies()
        replied_s = time.monotonic()
        try:
            while not task.done():
                await asyncio.wait([task], timeout=0.5)
                self._check_alive()
                if self._count_replies() > replies:
                    replies = self._count_replies()
                    replied_s = time.monotonic()
                if time.monotonic() - replied_s > _MAX_SILENCE_S:
                    raise BotFailedError(self._bot, "stopped replying", self._log)
            return task.result()
        finally:
            task.cancel()

    def kill(self) -> None:
        """Kill the processes with SIGKILL, unless that has been done before."""
        for process in self._processes:
            process.kill()
            if process.stdin and not process.stdin.closed:
                process.communicate()

    def kill_and_restart(self) -> None:
        """Kill the process with SIGKILL, and start another on the same data."""
        self._check_alive()
        self.kill()
        self.restart()

    def restart(self) -> None:
        """Start new processes after ``kill``."""
        self._process = self._start(self._bot.command)
        self._processes = [self._process]
        if self._bot.is_compose:
            self._processes.append(self._start(self._bot.build_command("worker")))

    async def open_groups(self, count: int) -> list[Group]:
        """Start a round in ``count`` new groups, and wait for their boards."""
        groups = [Group(self.telegram, self._database) for _ in range(count)]
        await asyncio.gather(*(group.open_round() for group in groups))
        return groups

    def read_cpu_times(self) -> CpuTimes:
        assert self._valkey.pid is not None
        valkey_s = 0 if self.is_plain else read_cpu_s(self._valkey.pid)
        bot_s = sum(read_cpu_s(process.pid) for process in self._processes)
        postgres_pid = self._postgres and self._postgres.pid
        return CpuTimes(bot_s, valkey_s, read_cpu_s(postgres_pid) if postgres_pid else 0)

    def count_stored_guesses(self) -> int:
        """Count the guesses in the default SQLite file. The query must work with every schema."""
        query = "SELECT count(*) FROM guesses"
        with closing(sqlite3.connect(self._home / game.DATABASE)) as database:
            (count,) = database.execute(query).fetchone()
        return int(count)

    def count_stored_guesses_of(self, name: str) -> int:
        """Count the guesses that Codemojex has stored for the players with a given name."""
        query = "SELECT count(*) FROM guesses JOIN players ON players.id = player_id WHERE name = ?"
        with closing(sqlite3.connect(self._home / game.DATABASE)) as database:
            (count,) = database.execute(query, [name]).fetchone()
        return int(count)

    async def block_database(self, duration_s: float) -> None:
        """Hold the write lock of the default SQLite file, as a slow migration would."""
        async with aiosqlite.connect(self._home / game.DATABASE, timeout=60) as database:
            await database.execute("BEGIN IMMEDIATE")
            await asyncio.sleep(duration_s)

    async def close(self) -> None:
        self.kill()  # a graceful shutdown would first send the pending replies
        if self._database is not None:
            await self._database.close()

    def _start(self, command: Sequence[str]) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(
                end_with_this_process(*command),
                cwd=self._home,
                env=self._environment,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def _check_alive(self) -> None:
        if any(process.poll() is not None for process in self._processes):
            raise BotFailedError(self._bot, "crashed", self._log)

    def _count_replies(self) -> int:
        return sum(self.telegram.calls[method, 200] for method in _REPLY_METHODS)


@asynccontextmanager
async def run_bot(
    bot: Bot, database_url: str = "", *, old_room_count: int = 0
) -> AsyncIterator[RunningBot]:
    """Start a bot, by default on a new database. Telegram's rate limits are not enforced.

    ``old_room_count`` first fills the database of Codemojex with that many rooms and their history.
    """
    raise_file_limit()  # the macOS default of 256 open files is too low for the connections
    async with AsyncExitStack() as stack:
        gc.disable()  # the simulator keeps every message, so GC pauses would delay the load
        stack.callback(gc.enable)
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="codemojex-bench-")))
        valkey = stack.enter_context(EmbeddedValkey(home / "valkey"))
        telegram = await stack.enter_async_context(FakeTelegram(is_unlimited=True))
        telegram.round_trip_ms = ROUND_TRIP_MS
        telegram.encode_response = to_json  # the default encoder adds 8 ms per 100 button presses
        postgres = None
        if bot.is_compose:
            postgres = stack.enter_context(PostgresServer(_POSTGRES_DEFAULTS))
            database_url = postgres.url(postgres.create_database())
        database_url = database_url or f"sqlite:///{home / game.DATABASE}"
        if bot.is_compose or old_room_count:
            _migrate(bot, home, {"DATABASE_URL": database_url, "REDIS_URL": valkey.url})
        if old_room_count:
            await large_tables.fill(database_url, old_room_count)
        running = RunningBot(bot, telegram, home, valkey, database_url, postgres=postgres)
        stack.push_async_callback(running.close)
        yield running


def _migrate(bot: Bot, home: Path, urls: dict[str, str]) -> None:
    command = bot.build_command("migrate")
    environment = {"PATH": os.environ["PATH"], **urls}
    subprocess.run(command, cwd=home, env=environment, stdout=subprocess.DEVNULL, check=True)
