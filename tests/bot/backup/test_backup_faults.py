"""Kills, full disks and odd file systems leave no partial backup, and no partial restore."""

import asyncio
import errno
import fcntl
import os
import shutil
import signal
import sqlite3
import stat
import subprocess
import sys
import threading
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path
from subprocess import Popen
from typing import Final, NoReturn

import pytest

from bot.backup.scratch import clean_up_on_sigterm, create_whole
from bot.errors import ProgramError
from testbed.room import Room
from tests.bot.cli.program import run
from tests.bot.running import HOME, open_home
from tests.system.upgrade.record_backup import BACKUPS

ROW_COUNT: Final = 300_000
FILL: Final = f"""
WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {ROW_COUNT})
INSERT INTO commands SELECT hex(randomblob(16)), n FROM numbers
"""  # noqa: S608 - a constant
DATABASE: Final = HOME / "codemojex.sqlite"
WITHOUT_ZSTANDARD: Final = "import sys; sys.modules['_zstd'] = None; import bot.cli.__main__"
SIGNAL_ITSELF: Final = """
import glob, os, sys
from bot.cli.main import main
pattern, numbers = sys.argv.pop(1), [int(sys.argv.pop(1))]

def signal_once_the_file_exists(event, _arguments):
    if event in {"open", "socket.connect", "sqlite3.connect"} and numbers:
        if glob.glob(pattern, include_hidden=True):
            os.kill(os.getpid(), numbers.pop())

sys.addaudithook(signal_once_the_file_exists)
main()
"""
"""A signal from another process could come too late, after the command has finished."""


@pytest.fixture
async def large_game(tmp_path: Path) -> AsyncIterator[Path]:
    """The directory of running servers, whose backup takes several megabytes."""
    async with open_home(tmp_path / HOME) as services:
        await Room(services).post("/newgame")
        with closing(sqlite3.connect(tmp_path / DATABASE)) as sqlite, sqlite:
            sqlite.execute(FILL)
        yield tmp_path


@pytest.fixture
async def target(program_server: Popen[str], large_game: Path) -> Path:
    """An empty installation, with a backup."""
    (large_game / "new").mkdir()
    assert (await run(program_server, large_game, {}, "backup", "new/game.zip")).error == ""
    return large_game / "new"


async def start(folder: Path, *arguments: str, max_file_blocks: int) -> Process:
    """Start a command. A limit on the size of files makes writes fail as a full disk does."""
    command = [sys.executable, "-m", "bot.cli", *arguments]
    script = f'ulimit -f {max_file_blocks} && exec "$@"'
    return await asyncio.create_subprocess_exec(
        "sh", "-c", script, "sh", *command, cwd=folder, stdout=DEVNULL, stderr=PIPE
    )


async def interrupt(folder: Path, command: str, pattern: str, number: signal.Signals) -> None:
    """Run a command on ``game.zip``, and send it a signal once a file matches ``pattern``."""
    arguments = "-c", SIGNAL_ITSELF, pattern, str(number), command, "game.zip"
    process = await asyncio.create_subprocess_exec(
        sys.executable, *arguments, cwd=folder, stdout=DEVNULL, stderr=PIPE
    )
    _, error = await process.communicate()
    assert process.returncode == (-number if number is signal.SIGKILL else 130)
    assert b"Traceback" not in error


def list_leftovers(folder: Path) -> list[Path]:
    return list(folder.rglob(".codemojex-*"))


async def check_restore(program_server: Popen[str], target: Path) -> None:
    assert (await run(program_server, target, {}, "restore", "game.zip")).error == ""
    assert list_leftovers(target) == []
    with closing(sqlite3.connect(target / DATABASE)) as sqlite:
        assert sqlite.execute("SELECT count(*) FROM commands").fetchone() == (ROW_COUNT + 1,)


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.usefixtures("large_game")
async def test_killed_backup_leaves_no_file_once_the_next_one_has_run(
    program_server: Popen[str], tmp_path: Path, number: signal.Signals
) -> None:
    await interrupt(tmp_path, "backup", "*.partial", number)
    assert not (tmp_path / "game.zip").exists()
    assert len(list_leftovers(tmp_path)) == (number is signal.SIGKILL)
    assert (await run(program_server, tmp_path, {}, "backup", "game.zip")).error == ""
    assert list_leftovers(tmp_path) == []


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("file", [".data/.codemojex-*/*.sqlite", f"{HOME}/appendonlydir", DATABASE])
async def test_killed_restore_is_finished_by_the_next_one(
    program_server: Popen[str], target: Path, file: str, number: signal.Signals
) -> None:
    await interrupt(target, "restore", str(file), number)
    await check_restore(program_server, target)


@pytest.fixture
def _thread_errors_restored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threading, "excepthook", threading.excepthook)


@pytest.mark.usefixtures("_thread_errors_restored")
def test_sigterm_in_the_last_step_of_the_event_loop_is_no_other_error() -> None:
    async def main() -> None:
        signal.raise_signal(signal.SIGTERM)

    with pytest.raises(KeyboardInterrupt), clean_up_on_sigterm():
        asyncio.run(main())


@pytest.mark.usefixtures("_thread_errors_restored")
def test_sigterm_stops_the_event_loop_without_failing_the_running_task() -> None:
    finished = []

    async def helper() -> None:
        signal.raise_signal(signal.SIGTERM)
        finished.append(True)

    async def main() -> None:
        await asyncio.gather(helper(), asyncio.Event().wait())

    with pytest.raises(KeyboardInterrupt), clean_up_on_sigterm():
        asyncio.run(main())
    assert finished


@pytest.mark.slow
@pytest.mark.parametrize("max_file_blocks", [1, 4_000])
@pytest.mark.usefixtures("large_game")
async def test_backup_onto_a_full_disk_leaves_no_file(tmp_path: Path, max_file_blocks: int) -> None:
    process = await start(tmp_path, "backup", "game.zip", max_file_blocks=max_file_blocks)
    _, error = await process.communicate()
    assert (process.returncode, error.count(b"\n")) == (1, 1)
    assert b"disk space" in error
    assert not (tmp_path / "game.zip").exists()
    assert list_leftovers(tmp_path) == []


@pytest.mark.slow
@pytest.mark.parametrize("max_file_blocks", [1, 4_000])
async def test_restore_onto_a_full_disk_changes_nothing(
    program_server: Popen[str], target: Path, max_file_blocks: int
) -> None:
    process = await start(target, "restore", "game.zip", max_file_blocks=max_file_blocks)
    _, error = await process.communicate()
    assert (process.returncode, error.count(b"\n")) == (1, 1)
    assert b"disk space" in error
    assert not (target / HOME).exists()
    await check_restore(program_server, target)


@pytest.mark.slow
async def test_restore_writes_nothing_beside_the_backup(
    program_server: Popen[str], tmp_path: Path
) -> None:
    share = tmp_path / "share"
    share.mkdir()
    async with open_home(tmp_path / HOME):
        await run(program_server, tmp_path, {}, "backup", "share/game.zip")
    shutil.rmtree(tmp_path / HOME)
    changed_ns = share.stat().st_mtime_ns  # permissions wouldn't stop root
    for options in (["--check"], []):
        assert (
            await run(program_server, tmp_path, {}, "restore", *options, "share/game.zip")
        ).code == 0
    assert share.stat().st_mtime_ns == changed_ns


def test_destination_needs_neither_locks_nor_a_synced_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> NoReturn:
        raise OSError(errno.EINVAL, "not supported")

    def sync_only_files(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            refuse()

    monkeypatch.setattr(fcntl, "flock", refuse)
    monkeypatch.setattr(os, "fsync", sync_only_files)
    with create_whole(tmp_path / "game.zip") as output:
        output.write(b"whole")
    assert (tmp_path / "game.zip").read_bytes() == b"whole"


def test_second_backup_neither_deletes_nor_overwrites_the_first(tmp_path: Path) -> None:
    def write_both() -> None:
        with create_whole(tmp_path / "game.zip") as slow:
            slow.write(b"slow")
            with create_whole(tmp_path / "game.zip") as quick:
                quick.write(b"quick")
                assert len(list_leftovers(tmp_path)) == 2

    with pytest.raises(ProgramError, match="already exists"):
        write_both()
    assert (tmp_path / "game.zip").read_bytes() == b"quick"
    assert list_leftovers(tmp_path) == []


@pytest.mark.slow
@pytest.mark.parametrize("command", ["backup new.zip", f"restore {BACKUPS}/0.24.0.zip", "doctor"])
def test_python_without_zstandard_is_named(tmp_path: Path, command: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", WITHOUT_ZSTANDARD, *command.split(maxsplit=1)],
        cwd=tmp_path,
        env={},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1
    assert "lacks the module compression.zstd" in done.stdout + done.stderr
    assert "Traceback" not in done.stderr
    assert list(tmp_path.iterdir()) == []
