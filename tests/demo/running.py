"""Runs ``python -m demo`` in a new process, and operates its page."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import sys
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import psutil
from playwright.async_api import Page, ViewportSize

ROOT: Final = Path(__file__).parents[2]
LAPTOP: Final = ViewportSize(width=1_366, height=650)
_SSH: Final = {"SSH_CONNECTION": "192.0.2.1 50000 192.0.2.2 2222"}


@asynccontextmanager
async def run_demo(home: Path) -> AsyncIterator[str]:
    """Yield the page's URL. Ctrl-C must then leave no process and no file behind."""
    real_settings = {"TELEGRAM_TOKEN": "1:real", "DATABASE_URL": "postgresql://real.invalid/bot"}
    (home / ".env").write_text("REDIS_URL=redis://real.invalid")
    inherited = {name: value for name, value in os.environ.items() if "DISPLAY" not in name}
    demo = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "demo"),
        cwd=home,
        env=inherited | real_settings | {"PYTHONPATH": str(ROOT), "TMPDIR": str(home)} | _SSH,
        stdout=asyncio.subprocess.PIPE,
    )
    assert demo.stdout is not None
    try:
        url = re.search(r"http://127\.0\.0\.1:\d+/", (await demo.stdout.readline()).decode())
        assert url is not None
        tunnel = (await demo.stdout.readline()).decode()
        assert re.search(r"ssh -p 2222( -L (\d+):127.0.0.1:\2){2} \S+@192.0.2.2", tunnel)
        children = psutil.Process(demo.pid).children(recursive=True)
        yield url[0]
    finally:
        demo.send_signal(signal.SIGINT)
        await demo.communicate()
    assert demo.returncode == 0
    assert [child for child in children if child.is_running()] == []
    assert os.listdir(home) == [".env"]  # noqa: PTH208 - ``Path`` methods must not block the loop


async def send(page: Page, text: str) -> None:
    await page.get_by_role("textbox", name="Message").fill(text)
    await page.get_by_role("button", name="Send", exact=True).click()


async def press(page: Page, label: str) -> None:
    """Press the newest button with this label in the group."""
    await page.get_by_role("log").get_by_role("button", name=label).last.click()


async def guess_in_miniapp(page: Page, guess: Iterable[str]) -> None:
    miniapp = page.frame_locator("iframe")
    for emoji in guess:
        await miniapp.locator("#keyboard button", has_text=emoji).click()
    await miniapp.locator("#guess").click()
