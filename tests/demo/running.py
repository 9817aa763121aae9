"""Runs ``codemojex demo`` in a new process, and operates its page."""

import asyncio
import os
import re
import signal
import sys
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import psutil
from playwright.async_api import Page, ViewportSize

from testbed.waiting import wait_until
from tests.support.cleanup import is_running

ROOT: Final = Path(__file__).parents[2]
LAPTOP: Final = ViewportSize(width=1_366, height=650)
PHONE: Final = ViewportSize(width=360, height=640)
_SSH: Final = {"SSH_CONNECTION": "192.0.2.1 50000 192.0.2.2 2222"}


class RunningDemo:
    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process
        self.children: list[psutil.Process] = []
        self.operator_command = ""

    async def read_url(self) -> str:
        """Wait until the page is served."""
        assert self.process.stdout is not None
        url = re.search(
            r"http://127\.0\.0\.1:\d+/", (await self.process.stdout.readline()).decode()
        )
        assert url is not None
        tunnel = (await self.process.stdout.readline()).decode()
        assert re.search(r"ssh -p 2222( -L (\d+):127.0.0.1:\2){2} \S+@192.0.2.2", tunnel)
        assert b"`--tour`" in await self.process.stdout.readline()
        line = ""
        while "REDIS_URL" not in line:
            line = (await self.process.stdout.readline()).decode()
            assert line, "the demo has ended"
        self.operator_command = line.strip()
        await self.wait_for_bot()
        return url[0]

    async def wait_for_bot(self) -> psutil.Process:
        bot = await wait_until(self._find_bot, "the bot's process exists", poll_ms=50)
        assert bot is not None
        return bot

    def _find_bot(self) -> psutil.Process | None:
        self.children = psutil.Process(self.process.pid).children(recursive=True)
        for child in self.children:
            with suppress(psutil.Error):
                if child.cmdline()[1:] == ["-m", "demo.guess_queue", "up"]:
                    return child
        return None

    def press_ctrl_c(self) -> bool:
        """Send SIGINT if the demo is running, and return whether it has exited."""
        if self.process.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self.process.pid, signal.SIGINT)
        return self.process.returncode is not None


@asynccontextmanager
async def start_demo(home: Path, *options: str) -> AsyncIterator[RunningDemo]:
    """Start the demo. On exit, check that repeated Ctrl-C leaves no processes or files behind."""
    real_settings = {"TELEGRAM_TOKEN": "1:real", "DATABASE_URL": "postgresql://real.invalid/bot"}
    (home / ".env").write_text("REDIS_URL=redis://real.invalid")
    inherited = {name: value for name, value in os.environ.items() if "DISPLAY" not in name}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "bot.cli", "demo", *options),
        cwd=home,
        env=inherited | real_settings | {"PYTHONPATH": str(ROOT), "TMPDIR": str(home)} | _SSH,
        stdout=asyncio.subprocess.PIPE,
    )
    demo = RunningDemo(process)
    try:
        yield demo
    finally:
        await wait_until(demo.press_ctrl_c, "the demo has ended", poll_ms=50)
        await process.communicate()
    await wait_until(
        lambda: not any(is_running(child.pid) for child in demo.children), "its children have ended"
    )
    assert os.listdir(home) == [".env"]  # noqa: PTH208 - ``Path`` methods must not block the loop


@asynccontextmanager
async def run_demo(home: Path) -> AsyncIterator[str]:
    """Yield the page's URL."""
    async with start_demo(home) as demo:
        yield await demo.read_url()
    assert demo.process.returncode == 0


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
