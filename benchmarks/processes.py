"""Sets up a benchmark's processes and reads their resource usage."""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Final

import psutil

from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation

PROCESSES: Final = {"SQLite": ("up",), "PostgreSQL": ("bot", "worker")}
"""The processes that usually run with each database."""


@contextmanager
def open_installation(
    database: str = "PostgreSQL", *, is_durable: bool = True
) -> Iterator[Installation]:
    """Start fresh servers in a temporary directory."""
    with (
        tempfile.TemporaryDirectory(prefix="codemojex-bench-") as home,
        Installation(Path(home), is_durable=is_durable) as installation,
    ):
        if database == "SQLite":
            installation.database_url = f"sqlite:///{home}/codemojex.sqlite"
        yield installation


@asynccontextmanager
async def run_plain_bot(telegram: FakeTelegram, home: Path) -> AsyncIterator[None]:
    environment = os.environ | {"TELEGRAM_API": telegram.url, "TELEGRAM_TOKEN": telegram.token}
    command = (sys.executable, "-m", "benchmarks.plain_bot")
    bot = await asyncio.create_subprocess_exec(*command, cwd=home, env=environment)
    try:
        yield
    finally:
        bot.kill()
        await bot.wait()


def find_pids(installation: Installation) -> dict[str, int]:
    """Return the processes and servers in use, by their names."""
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
