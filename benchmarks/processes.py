"""Installs the processes of a benchmark, and reads from Linux what they use."""

from __future__ import annotations

import os
import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from tests.installation import Installation

DATABASES: Final = ("SQLite", "PostgreSQL")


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


def choose_webhook_settings() -> dict[str, str]:
    """Return the settings of a bot that gets its updates at a free port."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    return {"CODEMOJEX_LISTEN": address, "CODEMOJEX_PUBLIC_URL": f"http://{address}"}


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
    """Read how long a process and its children have run on a core, also children that ended."""
    ticks = 0
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # the process has just ended
            fields = stat.read_text().rpartition(")")[2].split()
            parent = int(fields[1])
            user_and_system_ticks = fields[11:15]
            if pid in {int(stat.parent.name), parent}:
                ticks += sum(map(int, user_and_system_ticks))
    return ticks / os.sysconf("SC_CLK_TCK")


def read_resident_bytes(pid: int) -> int:
    resident_pages = Path(f"/proc/{pid}/statm").read_text().split()[1]
    return int(resident_pages) * os.sysconf("SC_PAGE_SIZE")
