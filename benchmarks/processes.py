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
def open_installation(
    database: str = "PostgreSQL", *, is_durable: bool = True
) -> Iterator[Installation]:
    """Start Valkey and PostgreSQL with empty temporary data directories."""
    with (
        tempfile.TemporaryDirectory(prefix="codemojex-bench-") as home,
        Installation(Path(home), is_durable=is_durable) as installation,
    ):
        if database == "SQLite":
            installation.database_url = f"sqlite:///{home}/codemojex.sqlite"
        yield installation


def list_pythons() -> list[str]:
    """Return the Python interpreters of this checkout and of ``CODEMOJEX_BASELINE``, if set."""
    return list(filter(None, [sys.executable, find_baseline_python()]))


@asynccontextmanager
async def run_up(python: str, database: str, telegram: FakeTelegram) -> AsyncIterator[Installation]:
    """Run ``codemojex up`` with its defaults."""
    with open_installation(database) as installation:
        installation.python = python
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
        await installation.start("up")
        yield installation
        installation.kill("up")  # a graceful shutdown would first send the pending replies


@asynccontextmanager
async def run_strictly(python: str) -> AsyncIterator[tuple[FakeTelegram, Database]]:
    """Run ``codemojex up`` on SQLite. Fail if it exceeds a documented rate limit."""
    async with FakeTelegram() as telegram, run_up(python, "SQLite", telegram) as installation:
        database = Database(installation.database_url)
        try:
            yield telegram, database
        finally:
            await database.close()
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


def find_pids(installation: Installation) -> dict[str, int]:
    """Return the PIDs of the application processes, Valkey and PostgreSQL, by name."""
    pids = {name: process.pid for name, process in installation.processes.items()}
    assert installation.valkey.pid is not None
    pids["Valkey"] = installation.valkey.pid
    if installation.database_url.startswith("postgres"):
        assert installation.postgres.pid is not None
        pids["PostgreSQL"] = installation.postgres.pid
    return pids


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
