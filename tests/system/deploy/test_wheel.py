"""The installed wheel works outside the source tree."""

import asyncio
import os
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Final

import pytest

from bot.runtime.valkey import provide_server
from testbed.fake_telegram import FakeTelegram

pytestmark = pytest.mark.slow


ROOT: Final = Path(__file__).parents[3]
PACKAGES: Final = ("bot", "engine", "migrations")


def list_files(folder: Path) -> set[Path]:
    files = set()
    for package in PACKAGES:
        files |= {path.relative_to(folder) for path in (folder / package).rglob("[!.]*.*")}
    return {path for path in files if path.suffix != ".pyc"}


async def test_installed_wheel_has_all_files_and_opens_a_round(tmp_path: Path) -> None:
    target = tmp_path / "site"
    offline = ["--no-index", "--no-deps", "--no-build-isolation", "--no-compile"]
    install = [sys.executable, "-m", "pip", "install", *offline, "--target", str(target), str(ROOT)]
    await asyncio.to_thread(subprocess.run, install, check=True)
    assert list_files(target) == list_files(ROOT)

    # Without site's .pth files (-S), the editable install can't stand in for a missing module.
    command = [sys.executable, "-S", str(target / "bin/codemojex"), "up"]
    async with FakeTelegram() as telegram:
        environment = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": os.pathsep.join([str(target), sysconfig.get_path("purelib")]),
            "CODEMOJEX_VALKEY_SERVER": str(provide_server()),
            "CODEMOJEX_TELEGRAM_API": telegram.url,
            "TELEGRAM_TOKEN": telegram.token,
        }
        bot = await asyncio.create_subprocess_exec(*command, cwd=tmp_path, env=environment)
        try:
            ana = telegram.user("Ana")
            chat = telegram.private(ana)
            await chat.send(ana, "/newgame")
            await chat.wait_for("Round 1", timeout_ms=60_000)
        finally:
            bot.terminate()
            await bot.wait()
