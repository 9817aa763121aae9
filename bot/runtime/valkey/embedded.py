"""Runs an embedded Valkey server as a subprocess when REDIS_URL is not set."""

import contextlib
import fcntl
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NoReturn, Self

from redis import BusyLoadingError, Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

from bot.errors import ProgramError
from bot.runtime.valkey import aof
from bot.runtime.valkey.programs import CondaPackage, InstallError, read_version

_LOCK_FILE: Final = Path(__file__).with_name("valkey.lock")
VALKEY: Final = CondaPackage(
    name="valkey-server", program="valkey-server", versions="9.*", lock=_LOCK_FILE
)

_MIN_MAJOR_VERSION: Final = 7  # Redis 7 added Lua script flags
_GUARD: Final = Path(__file__).with_name("guard.py")
_LOCK_S: Final = 2.0
_START_S: Final = 20.0
_EXIT_S: Final = 5.0  # how long a stopping server may take to exit after removing its socket
_FROZEN_S: Final = 30.0  # an SD card can stall a write for many seconds
_POLL_S: Final = 0.005
_MIN_FREE_BYTES: Final = 1_000_000
_RESTART_ADVICE: Final = "restart Codemojex. No accepted guesses were lost"


class EmbeddedValkey:
    """A context manager that runs Valkey on a Unix socket.

    Writes are fsynced before they are acknowledged. ``__enter__`` blocks until the server is ready.
    Call it from the main thread, because Linux terminates the server when the thread that started
    it exits.

    Raises:
        ProgramError: If the server fails to start or another process is using ``data_dir``.
    """

    def __init__(
        self,
        data_dir: Path,
        *,
        binary: Path | None = None,
        options: Mapping[str, str] | None = None,
    ) -> None:
        self.data_dir = data_dir.absolute()
        self._log = self.data_dir / "valkey.log"
        self._binary = binary
        self._options = {
            "port": "0",
            "dir": str(self.data_dir),
            "appendonly": "yes",
            "appendfsync": "always",
            "save": "",
            "maxmemory-policy": "noeviction",
            **(options or {}),
        }
        self._stack = contextlib.ExitStack()
        self._process: subprocess.Popen[bytes] | None = None
        self.url = ""

    @property
    def pid(self) -> int | None:
        """The server PID, or None if it is not running."""
        if self._process is None or self._process.poll() is not None:
            return None
        return self._process.pid

    def __enter__(self) -> Self:
        make_data_dir(self.data_dir)
        self._check_free_space()
        try:
            self._open()
        except OSError as error:
            raise ProgramError(
                f"the embedded Valkey did not start ({error}); check that {self.data_dir} and /tmp "
                "have free space and are writable by this user"
            ) from None
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _open(self) -> None:
        binary = self._binary or choose_server(self.data_dir)
        with contextlib.ExitStack() as stack:
            lock = os.open(self.data_dir / "lock", os.O_RDWR)
            stack.callback(os.close, lock)
            self._acquire(lock)
            aof.repair(self.data_dir)
            # Use /tmp because Unix socket paths are limited to 107 bytes, which the data directory
            # or TMPDIR could exceed.
            socket_dir = tempfile.mkdtemp(prefix="codemojex-", dir="/tmp")
            stack.callback(shutil.rmtree, socket_dir, ignore_errors=True)
            self.url = f"unix://{socket_dir}/valkey.sock"
            os.truncate(lock, 0)
            os.pwrite(lock, f"{os.getpid()}\n{self.url}".encode(), 0)
            self._process = stack.enter_context(self._start(binary, lock))
            stack.callback(_stop, self._process)
            self._wait_until_ready(self._process, binary)
            self._stack = stack.pop_all()

    def _check_free_space(self) -> None:
        if shutil.disk_usage(self.data_dir).free < _MIN_FREE_BYTES:
            raise ProgramError(
                f"the disk containing {self.data_dir} is full; free up space outside that "
                "directory and restart. No accepted guesses were lost"
            )

    def _acquire(self, lock: int) -> None:
        """Lock the data directory."""
        # Retry briefly, because after a crash the previous Valkey may still be shutting down.
        deadline_s = time.monotonic() + _LOCK_S
        while True:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                if time.monotonic() > deadline_s:
                    owner = os.pread(lock, 4_096, 0).decode().partition("\n")[0]
                    raise ProgramError(
                        f"the data directory {self.data_dir} was locked by process {owner}; stop "
                        "it if it is running. Otherwise its Valkey may still be exiting, so try "
                        "again shortly"
                    ) from None
                time.sleep(_POLL_S)
            else:
                return

    def _start(self, binary: Path, lock: int) -> subprocess.Popen[bytes]:
        command = end_with_this_process(str(binary))
        for name, value in self._options.items():
            command += [f"--{name}", value]
        command += ["--unixsocket", self.url.removeprefix("unix://")]
        with self._log.open("wb") as log:
            return subprocess.Popen(  # noqa: S603 - our own command
                command,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                pass_fds=(lock,),  # hold the lock until the server exits, even if we are killed
                start_new_session=True,  # keep Ctrl-C from stopping the server before we finish
            )

    def _wait_until_ready(self, process: subprocess.Popen[bytes], binary: Path) -> None:
        deadline_s = time.monotonic() + _START_S
        with Redis.from_url(self.url, retry=Retry(NoBackoff(), 0), socket_timeout=1) as client:
            while process.poll() is None and time.monotonic() < deadline_s:
                try:
                    client.ping()
                except BusyLoadingError:  # still loading the append-only file
                    deadline_s = time.monotonic() + _START_S
                except RedisError:
                    time.sleep(_POLL_S)
                else:
                    return
        aof.reject_corrupt_files(self.data_dir, binary, self._log.read_text(errors="replace"))
        raise ProgramError(f"the embedded Valkey did not start; {self._read_log_tail()}")

    def check_reachable(self) -> None:
        """Ping the server on a new connection, blocking for up to 30 seconds.

        Raises:
            ProgramError: If the server has exited, its socket file is missing, or the ping times
                out. On timeout, the server is killed.
        """
        if self._process is None or self.pid is None:
            self._raise_exit_error()
        path = self.url.removeprefix("unix://")
        try:
            _ping(path)
        except FileNotFoundError:
            # Valkey removes its socket just before it exits. The socket was only deleted by
            # something else, such as a /tmp cleaner, if the server keeps running.
            if _wait_for_exit(self._process, _EXIT_S):
                self._raise_exit_error()
            raise ProgramError(
                f"the embedded Valkey socket {path} no longer exists; {_RESTART_ADVICE}"
            ) from None
        except TimeoutError:
            self._process.kill()
            raise ProgramError(
                f"the embedded Valkey did not respond for {_FROZEN_S:.0f} s; {_RESTART_ADVICE}"
            ) from None

    def _raise_exit_error(self) -> NoReturn:
        self._check_free_space()
        raise ProgramError(
            f"the embedded Valkey exited, possibly because it ran out of memory; {_RESTART_ADVICE}."
            f" If this happens again, {self._read_log_tail()}"
        )

    def _read_log_tail(self) -> str:
        """Return the path and the last lines of the server's log, for an error message."""
        lines = self._log.read_text(errors="replace").splitlines()[-5:]
        return f"see the log {self._log}, which ends with: {' | '.join(lines) or '(empty)'}"


def _ping(path: str) -> None:
    # Ignore connection errors, which occur while the server is shutting down. The next check
    # detects that it has exited.
    with socket.socket(socket.AF_UNIX) as connection, contextlib.suppress(ConnectionError):
        connection.settimeout(_FROZEN_S)
        connection.connect(path)
        connection.sendall(b"PING\r\n")
        connection.recv(64)


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    if not _wait_for_exit(process, _FROZEN_S):
        process.kill()


def _wait_for_exit(process: subprocess.Popen[bytes], timeout_s: float) -> bool:
    """Return whether the process exits within the timeout."""
    try:
        process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        return False
    return True


def end_with_this_process(*command: str) -> list[str]:
    """Wrap a command so that it terminates when this process exits, even on SIGKILL.

    The command must be started with a pipe as its stdin.
    """
    method = "prctl" if sys.platform == "linux" else "stdin"
    return [sys.executable, "-I", "-S", str(_GUARD), method, str(os.getpid()), *command]


def make_data_dir(path: Path) -> None:
    """Create the data directory and its lock file.

    Raises:
        ProgramError: If the directory is not writable.
    """
    try:
        path.mkdir(parents=True, exist_ok=True)
        (path / "lock").touch()
    except OSError as error:
        raise ProgramError(
            f"cannot write to the data directory {path}: {error.strerror}; make it writable, or "
            "set CODEMOJEX_DATA_DIR to another directory"
        ) from None


def choose_server(data_dir: Path) -> Path:
    """Return the server executable for a data directory, downloading it if necessary.

    A directory is pinned to the server that created it, because data files are not always
    compatible between Redis and Valkey versions.

    Raises:
        ProgramError: If no compatible server is available.
    """
    choice = data_dir / "server-path"
    if choice.exists():
        binary = Path(choice.read_text(errors="replace").strip())
        if not binary.is_absolute():  # the file can be empty or zero-filled after a power failure
            return _find_server_on_path() or _require_valkey(data_dir)
        if not binary.is_file():
            raise ProgramError(
                f"{data_dir} was written by {binary}, which no longer exists; reinstall it, or set "
                "CODEMOJEX_VALKEY_SERVER to a compatible server"
            )
        return binary
    if (data_dir / aof.FOLDER).exists():
        return _require_valkey(data_dir)
    binary = provide_server()
    if binary != VALKEY.path:
        choice.write_text(f"{binary}\n")
    return binary


def _require_valkey(data_dir: Path) -> Path:
    try:
        return VALKEY.install()
    except InstallError as error:
        raise ProgramError(
            f"{error}. To use your own server, install Valkey {VALKEY.versions} for the data in "
            f"{data_dir} (`sudo apt install valkey-server`, `brew install valkey`) and set "
            "CODEMOJEX_VALKEY_SERVER=valkey-server"
        ) from None


def provide_server() -> Path:
    """Return the server executable for a new data directory.

    Prefers Valkey from conda-forge, and falls back to Valkey or Redis on PATH.

    Raises:
        ProgramError: If neither is available.
    """
    try:
        return VALKEY.choose(_find_server_on_path)
    except InstallError as error:
        raise ProgramError(
            f"{error}. To use your system's server, run `sudo apt install redis-server` or "
            "`brew install valkey`"
        ) from None


def _find_server_on_path() -> Path | None:
    for name in ("valkey-server", "redis-server"):
        path = shutil.which(name)
        if path is None:
            continue
        major = re.search(r" v=(\d+)", read_version(path))
        if major and int(major[1]) >= _MIN_MAJOR_VERSION:
            return Path(path).absolute()
    return None


def find_running_valkey(data_dir: Path) -> str | None:
    """Return the URL of the embedded Valkey running in ``data_dir``, or None if there is none."""
    try:
        with (data_dir / "lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return (data_dir / "lock").read_text().partition("\n")[2]
    except OSError:
        return None
    return None
