"""Runs a temporary PostgreSQL server."""

import asyncio
import itertools
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final, Self

import asyncpg

from bot.errors import ProgramError
from testbed.servers.tools import provide_postgres

_START_S: Final = 60
_SETTINGS: Final = {
    "listen_addresses": "",
    "max_connections": "200",
    "shared_buffers": "32MB",
    "timezone": "UTC",
    "fsync": "off",
    "synchronous_commit": "off",
    "full_page_writes": "off",
}
_NOBODY: Final = 65534


class PostgresServer:
    """Runs a server on a unix socket during a ``with``, and then deletes its data.

    Args:
        settings: of the server, such as ``{"fsync": "on"}`` for a test that kills it.
    """

    def __init__(self, settings: Mapping[str, str] | None = None) -> None:
        self._programs = provide_postgres()
        self._home = Path(tempfile.mkdtemp(prefix="codemojex-pg-", dir="/tmp"))
        self.log = self._home / "log"
        self._settings = {
            **_SETTINGS,
            "unix_socket_directories": str(self._home),
            **(settings or {}),
        }
        self._numbers = itertools.count(1)
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        try:
            self._prefix = drop_privileges(self._home)
            options = [
                "--username=postgres",
                "--auth=trust",
                "--no-sync",
                "--no-locale",
                "--encoding=UTF8",
            ]
            _run(
                *self._prefix, self._programs / "initdb", "--pgdata", self._home / "data", *options
            )
            self.start()
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait()
        shutil.rmtree(self._home)

    @property
    def pid(self) -> int | None:
        """The postmaster's PID, or None if it has exited."""
        if self._process is None or self._process.poll() is not None:
            return None
        return self._process.pid

    @property
    def socket_path(self) -> Path:
        return self._home / ".s.PGSQL.5432"

    def start(self) -> None:
        """Start the server and wait until it is ready. Must be called from the main thread."""
        deadline_s = time.monotonic() + _START_S
        while not self._is_responding():
            if time.monotonic() > deadline_s:
                raise ProgramError(
                    f"PostgreSQL did not start: {read_last_line(self.log.read_text())}"
                )
            if self.pid is None:
                # The first attempts fail while processes of a killed server use its shared memory.
                self._launch()
            time.sleep(0.05)

    def restart_as_standby(self) -> None:
        (self._home / "data/standby.signal").touch()
        self.kill()
        self.start()

    def _is_responding(self) -> bool:
        if self.pid is None:
            return False
        try:
            self.execute("SELECT 1")
        except ProgramError:
            return False
        return True

    def _launch(self) -> None:
        command = [*self._prefix, str(self._programs / "postgres"), "-D", f"{self._home}/data"]
        command += [f"--{name}={value}" for name, value in self._settings.items()]
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                command,
                env=os.environ | {"LC_ALL": "C"},  # on macOS, it doesn't start without a locale
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def kill(self) -> None:
        """Kill the postmaster. Its children then exit on their own."""
        assert self._process is not None
        self._process.kill()
        self._process.wait()

    def create_database(self) -> str:
        """Return the name of a new, empty database."""
        name = f"test_{next(self._numbers)}"
        self.execute(f"CREATE DATABASE {name} STRATEGY file_copy")
        return name

    def drop_database(self, name: str) -> None:
        """Delete a database and its connections."""
        self.execute(f"DROP DATABASE {name} WITH (FORCE)")

    def url(self, name: str) -> str:
        """Return a database URL in the format of the settings."""
        return f"postgresql://postgres@/{name}?host={self._home}"

    def execute(self, statement: str, database: str = "postgres") -> str:
        """Run a statement as the superuser, outside of any transaction."""
        options = ["--no-psqlrc", "--tuples-only", "--no-align", "--quiet", "--username=postgres"]
        return _run(
            self._programs / "psql",
            *options,
            "--host",
            self._home,
            "--command",
            statement,
            database,
        )


class Databases:
    """Gives each test a new database. Use it while no event loop runs.

    It keeps one connection open, because starting ``psql`` takes longer than copying a database.
    """

    def __init__(self, server: PostgresServer) -> None:
        self._server = server
        self._numbers = itertools.count(1)
        self._loop = asyncio.new_event_loop()
        self._connection = self._loop.run_until_complete(asyncpg.connect(server.url("postgres")))

    @contextmanager
    def copy(self, template: str) -> Iterator[str]:
        """Yield the URL of a copy of ``template``, and then delete it with its connections."""
        name = f"copy_{next(self._numbers)}"
        self._execute(f"CREATE DATABASE {name} TEMPLATE {template} STRATEGY file_copy")
        yield self._server.url(name)
        self._execute(f"DROP DATABASE {name} WITH (FORCE)")

    def close(self) -> None:
        self._loop.run_until_complete(self._connection.close())
        self._loop.close()

    def _execute(self, statement: str) -> None:
        self._loop.run_until_complete(self._connection.execute(statement))


def drop_privileges(home: Path) -> list[str]:
    """Return a command prefix that drops root and stops the child when this process exits."""
    if sys.platform != "linux":
        return []
    end_with_us = ["setpriv", "--pdeathsig=INT"]
    if os.geteuid() != 0:
        return end_with_us
    namespace = ["unshare", "--user", f"--map-user={_NOBODY}", f"--map-group={_NOBODY}"]
    if subprocess.run([*namespace, "true"], check=False, capture_output=True).returncode == 0:
        return [*namespace, *end_with_us]
    # Containers may forbid namespaces. Then the user `nobody` needs access to the programs.
    os.chown(home, _NOBODY, _NOBODY)
    return [*end_with_us, f"--reuid={_NOBODY}", f"--regid={_NOBODY}", "--clear-groups"]


def _run(*command: str | Path) -> str:
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if done.returncode != 0:
        program = shlex.join(map(str, command))
        raise ProgramError(f"{program} failed: {' '.join(done.stderr.split())}")
    return done.stdout.strip()


def read_last_line(log: str) -> str:
    return log.strip().rpartition("\n")[2]
