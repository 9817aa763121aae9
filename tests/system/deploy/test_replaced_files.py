"""An upgrade may replace the files of a running process."""

import asyncio
import os
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

import httpx
import pytest

from bot.runtime.valkey.embedded import provide_server
from testbed.fake_telegram import FakeTelegram
from testbed.http_client import open_http
from testbed.installation import choose_public_settings
from testbed.waiting import wait_until

pytestmark = pytest.mark.slow

_ROOT: Final = Path(__file__).parents[3]


async def test_running_bot_does_not_need_its_files(tmp_path: Path) -> None:
    async def is_ready() -> bool:
        with suppress(httpx.TransportError):
            return (await http.get("/health/ready")).is_success
        return False

    release = tmp_path / "release"
    for package in ("bot", "engine", "migrations"):
        shutil.copytree(_ROOT / package, release / package)
    settings = choose_public_settings("polling")
    async with FakeTelegram() as telegram, open_http() as http:
        http.base_url = httpx.URL(settings["CODEMOJEX_PUBLIC_URL"])
        environment = settings | {
            "PATH": os.environ["PATH"],
            "XDG_STATE_HOME": os.environ["XDG_STATE_HOME"],
            "PYTHONPATH": str(release),
            "CODEMOJEX_VALKEY_SERVER": str(provide_server()),
            "CODEMOJEX_TELEGRAM_API": telegram.url,
            "TELEGRAM_TOKEN": telegram.token,
        }
        command = [sys.executable, "-m", "bot", "up"]
        bot = await asyncio.create_subprocess_exec(*command, cwd=tmp_path, env=environment)
        try:
            await wait_until(is_ready, "the bot is ready", poll_ms=100)
            shutil.rmtree(release)
            for path, status in [("/metrics", 200), ("/", 200), ("/console/", 401)]:
                assert (await http.get(path)).status_code == status
            ana = telegram.user("Ana")
            chat = telegram.private(ana)
            for text, reply in [("/newgame", "Round 1"), ("/pause", "paused")]:
                await chat.send(ana, text)
                await chat.wait_for(reply)
        finally:
            bot.terminate()
            await bot.wait()
