"""Starts, watches and kills the bots that are compared."""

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
from typing import Final, TypeVar

from pydantic_core import to_json

from benchmarks.plain import game
from bot.errors import ProgramError
from bot.runtime.valkey import EmbeddedValkey, end_with_this_process
from bot.web.server import raise_file_limit
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram
from testbed.installation import find_baseline_python
from testbed.servers.postgres import read_last_line

ROUND_TRIP_MS: Final = 100
_MAX_SILENCE_S: Final = 60
"""After a kill, Codemojex waits 12 s for its polling lock. Slow cores add the time to start."""
_ANSWERS: Final = ("sendMessage", "editMessageText", "answerCallbackQuery")

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Bot:
    """A column of the table. ``library`` is what a plain bot imports, and None for Codemojex."""

    name: str
    command: Sequence[str]
    library: str | None = None

    def find_import_error(self) -> str | None:
        """Return why the bot's library doesn't work on this Python, or None if it does."""
        if self.library is None:
            return None
        command = [sys.executable, "-c", f"import {self.library}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return read_last_line(done.stderr) if done.returncode else None


CODEMOJEX: Final = Bot("Codemojex", [sys.executable, "-m", "bot.cli", "up"])
PLAIN_BOTS: Final = (
    Bot("python-telegram-bot", [sys.executable, "-m", "benchmarks.plain.ptb_bot"], "telegram.ext"),
    Bot("aiogram", [sys.executable, "-m", "benchmarks.plain.aiogram_bot"], "aiogram"),
)


def list_versions() -> list[Bot]:
    """Return this checkout's Codemojex, and that of ``CODEMOJEX_BASELINE`` if it is set."""
    python = find_baseline_python()
    if python is None:
        return [CODEMOJEX]
    return [CODEMOJEX, Bot("the baseline", [python, "-m", "bot.cli", "up"])]


class BotFailedError(ProgramError):
    """A bot has crashed or doesn't answer. ``symptom`` is short enough for a cell of the table."""

    def __init__(self, bot: Bot, symptom: str, log: Path) -> None:
        last_line = read_last_line(log.read_text())
        super().__init__(f"{bot.name}: {symptom}. Its log ends with: {last_line}")
        self.symptom = symptom


class RunningBot:
    """A bot's process, with a simulated Telegram and an SQLite file of its own.

    ``database`` tells the players Codemojex's secrets, so that they don't win by chance. It is None
    for a plain bot, whose rounds never end.
    """

    def __init__(self, bot: Bot, telegram: FakeTelegram, home: Path, redis_url: str) -> None:
        self.telegram = telegram
        self._bot = bot
        self._home = home
        self._log = home / "bot.log"
        database_url = f"sqlite:///{home / game.DATABASE}"
        self.database = Database(database_url) if bot.library is None else None
        inherited = {
            name: value for name, value in os.environ.items() if not name.startswith("CODEMOJEX_")
        }
        self._environment = inherited | {
            "TELEGRAM_TOKEN": telegram.token,
            "CODEMOJEX_TELEGRAM_API": telegram.url,
            "DATABASE_URL": database_url,
            "REDIS_URL": redis_url,
        }
        self._process = self._start()

    async def watch(self, measuring: Coroutine[None, None, _T]) -> _T:
        """Return the result of a measurement, or cancel it if the bot fails.

        Raises:
            BotFailedError: the process has ended, or has answered nobody for a minute.
        """
        task = asyncio.create_task(measuring)
        answers = self._count_answers()
        answered_s = time.monotonic()
        try:
            while not task.done():
                await asyncio.wait([task], timeout=0.5)
                self._check_alive()
                if self._count_answers() > answers:
                    answers = self._count_answers()
                    answered_s = time.monotonic()
                if time.monotonic() - answered_s > _MAX_SILENCE_S:
                    raise BotFailedError(self._bot, "no answer", self._log)
            return task.result()
        finally:
            task.cancel()

    def kill_and_restart(self) -> None:
        """Kill the process with SIGKILL, and start another on the same data."""
        self._check_alive()
        self._kill()
        self._process = self._start()

    def count_stored_guesses(self) -> int:
        """Count the different guesses, so that one that is stored twice can't hide a loss."""
        query = "SELECT count(*) FROM (SELECT DISTINCT round, codes FROM guesses)"
        with closing(sqlite3.connect(self._home / game.DATABASE)) as database:
            (count,) = database.execute(query).fetchone()
        return int(count)

    async def close(self) -> None:
        self._kill()  # a shutdown would first send the answers that wait
        if self.database is not None:
            await self.database.close()

    def _start(self) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(
                end_with_this_process(*self._bot.command),
                cwd=self._home,
                env=self._environment,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def _check_alive(self) -> None:
        if self._process.poll() is not None:
            raise BotFailedError(self._bot, "crashed", self._log)

    def _kill(self) -> None:
        self._process.kill()
        self._process.communicate()

    def _count_answers(self) -> int:
        return sum(self.telegram.calls[method, 200] for method in _ANSWERS)


@asynccontextmanager
async def run_bot(bot: Bot) -> AsyncIterator[RunningBot]:
    """Start a bot on fresh data. Telegram has no rate limits, because the plain bots obey none."""
    raise_file_limit()  # macOS allows 256 files, which is fewer than a bot's connections
    async with AsyncExitStack() as stack:
        gc.disable()  # the fake keeps every message, and collecting would stall the schedule
        stack.callback(gc.enable)
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="codemojex-bench-")))
        valkey = stack.enter_context(EmbeddedValkey(home / "valkey"))
        telegram = await stack.enter_async_context(FakeTelegram(is_unlimited=True))
        telegram.round_trip_ms = ROUND_TRIP_MS
        telegram.encode_response = to_json  # the default would add 8 ms to a poll of presses
        running = RunningBot(bot, telegram, home, valkey.url)
        stack.push_async_callback(running.close)
        yield running
