"""Saves screenshots of the console to ``docs/screens``: ``make screens``.

The real `codemojex up` runs against the simulated Telegram, in which one chat floods.
"""

import asyncio
import random
import tempfile
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import product
from pathlib import Path
from string import ascii_uppercase
from typing import Final

from playwright.async_api import Page
from pydantic import SecretStr

from bot.settings import Settings
from bot.web.console.access import Grant
from engine.retries import is_set_within
from testbed.browser import open_browser
from testbed.fake_telegram import FakeTelegram
from testbed.installation import PORT, Installation
from testbed.rounds import start_round
from tests.support.browser import SCREENS

QUIET_TITLES: Final = ("Friday Friends", "Familia 🌻", "Шахматный клуб", "أصدقاء الحي")
NAMES: Final = list(product(("Ana", "Ben", "Mira", "Theo", "Noor", "Luis"), ascii_uppercase))
CONSOLE: Final = f"http://127.0.0.1:{PORT}/console/"
FLOOD_PER_S: Final = 120
QUIET_PAUSE_S: Final = 8
"""Slow enough that a group stays within its own rate limit."""
ROUND_TRIP_MS: Final = 100
WATCHED_S: Final = 62


async def open_chat(
    telegram: FakeTelegram, bot: Settings, title: str, size: int
) -> Callable[[], Awaitable[object]]:
    """Start a round. Return a function that sends a member's wrong guess."""
    members = [telegram.user(*name) for name in random.sample(NAMES, size)]
    chat = telegram.supergroup(title, *members)
    _, wrong = await start_round(bot, chat, members[0])
    return lambda: chat.send(random.choice(members), wrong)


async def keep_guessing(
    guess: Callable[[], Awaitable[object]], count: int, pause_s: int, stop: asyncio.Event
) -> None:
    while not await is_set_within(stop, pause_s * random.uniform(0.5, 1.5)):
        for _ in range(count):
            await guess()


async def lower_ceiling(page: Page, title: str) -> None:
    await page.get_by_role("row", name=title).get_by_role("link", name="Limits").click()
    await page.get_by_label("Ceiling").fill("1")
    await page.locator("form.dialog button").click()


async def photograph(installation: Installation) -> None:
    stop = asyncio.Event()
    async with FakeTelegram() as telegram, open_browser() as browser, asyncio.TaskGroup() as tasks:
        telegram.round_trip_ms = ROUND_TRIP_MS
        listen = f"127.0.0.1:{PORT}"
        installation.configure(telegram.url, telegram.token, CODEMOJEX_LISTEN=listen)
        await installation.start("up")
        bot = Settings.model_construct(
            telegram_token=SecretStr(telegram.token),
            database_url=SecretStr(installation.database_url),
        )
        start = partial(open_chat, telegram, bot)
        for title in QUIET_TITLES:
            guess = await start(title, 4)
            tasks.create_task(keep_guessing(guess, 1, QUIET_PAUSE_S, stop))
        flood = await start("Emoji Masters", 150)
        context = await browser.new_context(viewport={"width": 1280, "height": 640})
        overview = await context.new_page()
        room = await context.new_page()
        token = Grant("Olga", is_reader=False, expires_s=2**32).to_token(bot.signing_key)
        await room.goto(f"{CONSOLE}enter#{token}")
        await lower_ceiling(room, "Emoji Masters")
        await overview.goto(CONSOLE)
        await asyncio.sleep(WATCHED_S / 3)
        tasks.create_task(keep_guessing(flood, FLOOD_PER_S, 1, stop))
        await asyncio.sleep(WATCHED_S * 2 / 3)
        await overview.screenshot(path=SCREENS / "console.png", full_page=True)
        await room.screenshot(path=SCREENS / "console-room.png", full_page=True)
        stop.set()
        await asyncio.to_thread(installation.stop)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as home, Installation(Path(home)) as servers:
        asyncio.run(photograph(servers))
