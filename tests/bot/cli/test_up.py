"""``codemojex up`` as an operator runs it: one real process on the embedded servers."""

import asyncio
import os
import shutil
import sys
from asyncio.subprocess import Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from subprocess import Popen

import pytest

from bot.runtime.valkey.embedded import find_running_valkey
from engine.game.model import NO_NAME
from testbed.fake_telegram import FakeTelegram
from testbed.rounds import list_keys
from testbed.waiting import wait_until
from tests.bot.cli.program import run
from tests.bot.running import HOME

pytestmark = pytest.mark.slow


@asynccontextmanager
async def run_up(telegram: FakeTelegram, folder: Path) -> AsyncIterator[Process]:
    settings = {"TELEGRAM_TOKEN": telegram.token, "CODEMOJEX_TELEGRAM_API": telegram.url}
    command = sys.executable, "-m", "bot", "up"
    up = await asyncio.create_subprocess_exec(*command, cwd=folder, env=os.environ | settings)
    try:
        yield up
    finally:
        with suppress(ProcessLookupError):
            up.terminate()
        await up.wait()


def list_readable_by_others(folder: Path) -> list[Path]:
    return [path for path in [folder, *folder.rglob("*")] if path.lstat().st_mode & 0o077]


async def test_startup_announces_slow_steps_migrates_once_and_keeps_its_files_private(
    telegram: FakeTelegram, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    for is_first_start in (True, False):
        chat = telegram.private(telegram.user("Ana"))
        async with run_up(telegram, tmp_path):
            await chat.send(chat.owner, "/rules")
            await chat.wait_for("The rules")
            assert (tmp_path / HOME / "codemojex.sqlite").exists()
            assert list((tmp_path / HOME).rglob("*.aof"))
            assert list_readable_by_others(tmp_path / ".data") == []
        output = capfd.readouterr().out
        assert output.startswith("Connecting to Redis and checking the database")
        assert ("Creating or upgrading the database" in output) == is_first_start
        assert "Connecting to Telegram" in output


async def test_same_token_is_refused_in_another_directory(
    program_server: Popen[str], telegram: FakeTelegram, tmp_path: Path
) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    for folder in (first, second):
        folder.mkdir()
    chat = telegram.private(telegram.user("Ana"))
    async with run_up(telegram, first):
        await chat.send(chat.owner, "/rules")
        await chat.wait_for("The rules")
    settings = {"TELEGRAM_TOKEN": telegram.token, "CODEMOJEX_TELEGRAM_API": telegram.url}
    done = await run(program_server, second, settings, "up")
    assert done.code == 2
    assert f"CODEMOJEX_DATA_DIR={first}/.data." in done.error
    assert not (second / ".data").exists()


async def test_deletion_is_logged_beside_the_data(telegram: FakeTelegram, tmp_path: Path) -> None:
    chat = telegram.private(telegram.user("Ana"))
    log = tmp_path / ".data/deleted-players"
    async with run_up(telegram, tmp_path):
        await chat.send(chat.owner, "/deleteme")
        await chat.press(chat.owner, await chat.wait_for("Shall I delete"), "Delete my data")
        await wait_until(log.exists, "the deletion is logged")
    assert list_readable_by_others(tmp_path / ".data") == []


async def test_start_on_older_data_repeats_the_logged_deletion(
    telegram: FakeTelegram, tmp_path: Path
) -> None:
    vera = telegram.user("Veronika")
    group = telegram.supergroup("Friends", telegram.user("Ben"), vera)
    async with run_up(telegram, tmp_path):
        await group.send(group.owner, "/newgame easy")
        key, *_ = list_keys(await group.wait_for("Round 1"))
        await group.send(vera, key * 4)
        await group.wait_for("Veronika")
    shutil.copytree(tmp_path / HOME, tmp_path / "older")
    async with run_up(telegram, tmp_path):
        await group.send(vera, "/deleteme")
        press = await group.press(vera, await group.wait_for("Shall I delete"), "Delete my data")
        await press.answer
    shutil.rmtree(tmp_path / HOME)
    (tmp_path / "older").rename(tmp_path / HOME)
    async with run_up(telegram, tmp_path):
        await group.send(group.owner, "/guesses")
        listed = await group.wait_for("1 guess")
        assert NO_NAME in listed.text
        assert "Veronika" not in listed.text


async def test_restore_in_another_directory_is_refused(
    program_server: Popen[str], telegram: FakeTelegram, tmp_path: Path
) -> None:
    folder = tmp_path / "codemojex"
    folder.mkdir()
    chat = telegram.private(telegram.user("Ana"))
    async with run_up(telegram, folder):
        await chat.send(chat.owner, "/rules")
        await chat.wait_for("The rules")
    await run(program_server, folder, {}, "backup", "../game.zip")
    (folder / HOME).rename(folder / ".data/damaged")
    done = await run(program_server, tmp_path, {}, "restore", "game.zip")
    assert done.code == 2
    assert f"CODEMOJEX_DATA_DIR={folder}/.data." in done.error
    assert not (tmp_path / ".data").exists()
    assert (await run(program_server, tmp_path, {}, "restore", "--check", "game.zip")).code == 0
    assert (await run(program_server, folder, {}, "restore", "../game.zip")).code == 0


async def test_killed_process_resumes_without_lost_or_duplicate_guesses(
    telegram: FakeTelegram, tmp_path: Path
) -> None:
    players = [telegram.user(f"Player {number}") for number in range(50)]
    chat = telegram.supergroup("Friends", *players)
    async with run_up(telegram, tmp_path) as up:
        await chat.send(chat.owner, "/newgame easy")
        keys = list_keys(await chat.wait_for("Round 1"))
        for key in keys:
            for player in players:
                await chat.send(player, key * 4)  # it is scored, but can't win
        await chat.wait_for("Player")
        up.kill()
    await wait_until(lambda: find_running_valkey(tmp_path / HOME) is None, "Valkey has exited")
    async with run_up(telegram, tmp_path):
        await wait_until(lambda: not telegram.updates, "the bot has taken all guesses")
        await chat.send(chat.owner, "/endgame")
        reveal = await chat.wait_for("The round was stopped")
        assert "400 guesses by 50 players" in reveal.text
