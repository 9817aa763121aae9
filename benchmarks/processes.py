"""Sets up a benchmark's processes and reads their resource usage."""

import asyncio
import os
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Final

import psutil

from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation, find_baseline_python

PROCESSES: Final = {"SQLite": ("up",), "PostgreSQL": ("bot", "worker")}
"""The processes that usually run with each database."""


@contextmanager
def open_installation(database: str = "PostgreSQL") -> Iterator[Installation]:
    """Start Valkey and PostgreSQL with empty temporary data directories."""
    with (
        tempfile.TemporaryDirectory(prefix="codemojex-bench-") as home,
        Installation(Path(home)) as installation,
    ):
        if database == "SQLite":
            installation.database_url = f"sqlite:///{home}/codemojex.sqlite"
        yield installation


def list_pythons() -> list[str]:
    """Return the Python interpreters of this checkout and of ``CODEMOJEX_BASELINE``, if set."""
    return list(filter(None, [sys.executable, find_baseline_python()]))


@asynccontextmanager
async def run_strictly(python: str) -> AsyncIterator[tuple[FakeTelegram, Database]]:
    """Run ``codemojex up`` on SQLite. Fail if it exceeds a documented rate limit."""
    async with FakeTelegram() as telegram:
        with open_installation("SQLite") as installation:
            installation.python = python
            await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
            await installation.start("up")
            database = Database(installation.database_url)
            try:
                yield telegram, database
            finally:
                await database.close()
            installation.kill("up")  # a graceful shutdown would first send the pending replies
    telegram.assert_clean()


@contextmanager
def pin_to_one_core() -> Iterator[None]:
    """Pin the processes that are started in this block to the same core.

    This does nothing on macOS, which doesn't support CPU affinity.
    """
    with ExitStack() as stack:
        if sys.platform == "linux":
            cores = os.sched_getaffinity(0)
            stack.callback(os.sched_setaffinity, 0, cores)
            os.sched_setaffinity(0, {min(cores)})
        yield


def read_cpu_s(pid: int) -> float:
    """Return the CPU time of a process and its children, including those that exited."""
    parent = psutil.Process(pid)
    cpu_s = 0.0
    for process in (parent, *parent.children()):
        with suppress(psutil.NoSuchProcess):
            times = process.cpu_times()
            cpu_s += times.user + times.system + times.children_user + times.children_system
    return cpu_s


def read_resident_bytes(pid: int) -> int:
    return psutil.Process(pid).memory_info().rss
