"""The embedded Valkey keeps acknowledged writes and exits with its parent process."""

import asyncio
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import cast

import pytest
from redis.asyncio import Redis as AsyncRedis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import RedisError

from bot.errors import ProgramError
from bot.runtime.redis_server import watch_server
from bot.runtime.valkey import EmbeddedValkey, embedded, guard
from bot.runtime.valkey.embedded import find_running_valkey, provide_server
from testbed.waiting import TIMEOUT_S, wait_until
from tests.support.cleanup import is_running

OWNER = """
import sys
from pathlib import Path
from bot.runtime.valkey import EmbeddedValkey
with EmbeddedValkey(Path(sys.argv[1])) as server:
    print(server.pid, flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def owner(tmp_path: Path) -> Iterator[subprocess.Popen[str]]:
    """Another process with a server in ``tmp_path``. It prints the server's pid first."""
    command = [sys.executable, "-c", OWNER, str(tmp_path)]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        yield process
        process.kill()


async def write_until_it_ends(server: EmbeddedValkey, end: Callable[[int], object]) -> set[bytes]:
    """Call ``end`` with the server's pid while 50 clients write. Return the acknowledged keys."""
    answered: set[bytes] = set()

    async def write(client: AsyncRedis, number: int) -> None:
        try:
            for count in range(1_000_000):
                key = f"{number}:{count}"
                await client.set(key, "x" * 100)
                answered.add(key.encode())
        except RedisError, OSError:
            pass

    async with AsyncRedis.from_url(server.url, retry=Retry(NoBackoff(), 0)) as client:
        writers = [asyncio.create_task(write(client, number)) for number in range(50)]
        await wait_until(lambda: len(answered) > 1_000, "the load is on")
        assert server.pid is not None
        end(server.pid)
        await asyncio.gather(*writers)
    await wait_until(lambda: server.pid is None, "the server has ended")
    return answered


async def read_keys(server: EmbeddedValkey) -> set[bytes]:
    async with AsyncRedis.from_url(server.url) as client:
        return set(cast("list[bytes]", await client.keys()))


@pytest.mark.slow
async def test_acknowledged_writes_survive_sigkill_under_load(
    tmp_path: Path,
) -> None:
    answered: set[bytes] = set()
    for _ in range(3):
        with EmbeddedValkey(tmp_path) as server:
            assert answered <= await read_keys(server)
            answered |= await write_until_it_ends(server, lambda pid: os.kill(pid, signal.SIGKILL))
    with EmbeddedValkey(tmp_path) as server:
        assert answered <= await read_keys(server)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="prlimit is only available on Linux")
async def test_server_exits_on_a_full_disk_and_recovers_once_space_is_freed(
    tmp_path: Path,
) -> None:
    binary = tmp_path / "server"  # unlike a size limit, a full disk sends no signal
    binary.write_text(f"#!/bin/sh\ntrap '' XFSZ\nexec '{provide_server()}' \"$@\"\n")
    binary.chmod(0o700)
    with EmbeddedValkey(tmp_path / "data", binary=binary) as server:
        limits = 1, resource.RLIM_INFINITY
        answered = await write_until_it_ends(
            server, lambda pid: resource.prlimit(pid, resource.RLIMIT_FSIZE, limits)
        )
        assert "AOF" in (tmp_path / "data" / "valkey.log").read_text()
    with EmbeddedValkey(tmp_path / "data", binary=provide_server()) as server:
        assert answered <= await read_keys(server)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("accident", "error"),
    [(signal.SIGKILL, "exited"), (signal.SIGSTOP, "did not respond"), (None, "no longer exists")],
)
async def test_process_exits_if_server_is_unreachable_and_restarts_without_data_loss(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, accident: signal.Signals | None, error: str
) -> None:
    with EmbeddedValkey(tmp_path) as server:
        async with AsyncRedis.from_url(server.url) as client:
            await client.set("kept", "yes")
        server.check_reachable()
        assert server.pid is not None
        if accident is None:
            monkeypatch.setattr(embedded, "_EXIT_S", 0.05)
            await asyncio.to_thread(os.unlink, server.url.removeprefix("unix://"))
        else:
            os.kill(server.pid, accident)
        if accident is signal.SIGSTOP:
            monkeypatch.setattr(embedded, "_FROZEN_S", 0.05)
        with pytest.raises(ProgramError, match=f"{error}.*; restart"):
            await asyncio.wait_for(watch_server(server, asyncio.Event()), TIMEOUT_S)
    with EmbeddedValkey(tmp_path) as server:
        assert await read_keys(server) == {b"kept"}


async def test_exit_is_reported_when_a_stopping_server_has_already_removed_its_socket(
    tmp_path: Path,
) -> None:
    binary = tmp_path / "server"  # widens the gap between removing the socket and exiting
    binary.write_text(f"#!/bin/sh\n'{provide_server()}' \"$@\"\nexec sleep 0.5\n")
    binary.chmod(0o700)
    with EmbeddedValkey(tmp_path / "data", binary=binary) as server:
        async with AsyncRedis.from_url(server.url) as client:
            await client.shutdown()
        socket_file = Path(server.url.removeprefix("unix://"))
        await wait_until(lambda: not socket_file.exists(), "the socket is removed")
        with pytest.raises(ProgramError, match="Valkey exited"):
            server.check_reachable()


def test_frozen_server_does_not_block_the_exit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(embedded, "_FROZEN_S", 0.05)
    with EmbeddedValkey(tmp_path) as server:
        assert server.pid is not None
        os.kill(server.pid, signal.SIGSTOP)
    assert server.pid is None


def test_startup_fails_on_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(embedded, "_MIN_FREE_BYTES", sys.maxsize)
    with pytest.raises(ProgramError, match="is full; free up space outside"):
        EmbeddedValkey(tmp_path).__enter__()


@pytest.mark.slow
async def test_server_exits_when_its_parent_is_killed(
    tmp_path: Path, owner: subprocess.Popen[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(embedded, "_LOCK_S", TIMEOUT_S)  # a busy disk slows the server's last write
    assert owner.stdout is not None
    pid = int(owner.stdout.readline())
    url = find_running_valkey(tmp_path)
    assert url is not None
    async with AsyncRedis.from_url(url) as client:
        await client.set("kept", "yes")
    owner.kill()
    with EmbeddedValkey(tmp_path) as successor:  # restart immediately, as a user would
        assert await read_keys(successor) == {b"kept"}
        assert not is_running(pid)
    assert find_running_valkey(tmp_path) is None


@pytest.mark.slow
def test_data_directory_cannot_be_used_by_two_servers(
    tmp_path: Path, owner: subprocess.Popen[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert owner.stdout is not None
    owner.stdout.readline()
    monkeypatch.setattr(embedded, "_LOCK_S", 0.0)
    with pytest.raises(ProgramError, match=rf"{tmp_path} .* process {owner.pid}.*still be exiting"):
        EmbeddedValkey(tmp_path).__enter__()


def test_startup_failure_is_reported_in_one_line(tmp_path: Path) -> None:
    with pytest.raises(ProgramError, match=r"the log .* ends with: .*not-a-number"):
        EmbeddedValkey(tmp_path, options={"databases": "not-a-number"}).__enter__()
    (tmp_path / "file").touch()
    with pytest.raises(ProgramError, match=r"cannot write .*/file: .*DATA_DIR"):
        EmbeddedValkey(tmp_path / "file").__enter__()
    with EmbeddedValkey(tmp_path):
        pass  # the failed starts released the directory lock


async def test_guard_process_stops_the_server_when_stdin_closes(tmp_path: Path) -> None:
    command = ["/bin/sh", "-c", f"echo $$ > {tmp_path}/pid; exec sleep 60"]
    guarded = [sys.executable, guard.__file__, "stdin", "0", *command]
    with subprocess.Popen(guarded, stdin=subprocess.PIPE) as process:  # noqa: ASYNC220 - starts at once
        written = tmp_path / "pid"
        pid = int(
            await wait_until(lambda: written.exists() and written.read_text(), "the command runs")
        )
    assert pid == process.pid, "signals and health checks must reach the server itself"
    assert process.returncode == -signal.SIGTERM
