"""Saves screenshots of the console during a flood to ``docs/screens``: ``make screens``."""

from __future__ import annotations

import asyncio
import random
from typing import Final

from playwright.async_api import Page

from bot.runtime.startup import database_url, open_services
from bot.settings import Settings
from engine.game.model import Account
from engine.retries import is_set_within
from engine.service.core.context import Services
from engine.service.operators import actions
from engine.service.workers.pool import WorkerPool
from tests.bot.web.console.client import make_token, open_room, serve_console
from tests.bot.web.miniapp.client import SilentMessenger
from tests.support.browser import SCREENS, fill_screens, open_browser
from tests.support.room import ANA, BEN, MIRA, OLGA, Room, queue_updates

QUIET_TITLES: Final = ("Friday Friends", "Familia 🌻", "Шахматный клуб", "أصدقاء الحي")
FLOODERS: Final = (Account(4, "Theo"), Account(5, "xX_speed_Xx"), BEN, MIRA)
WATCHED_S: Final = 30


async def keep_guessing(room: Room, account: Account, burst: int, stop: asyncio.Event) -> None:
    """Send up to ``burst`` guesses at once, about every second."""
    guess = await room.wrong()
    while not await is_set_within(stop, random.uniform(0.5, 1.5)):
        count = random.randint(1, burst)
        await asyncio.gather(*(room.post(guess, account) for _ in range(count)))


async def keep_tapping(services: Services, room: Room, stop: asyncio.Event) -> None:
    """Queue updates faster than this stand-in for the bot completes them."""
    while not stop.is_set():
        await queue_updates(services, room.location.chat_ref, random.randint(50, 150))
        jobs = await services.updates.claim(32, 10_000, one_group=True)
        await is_set_within(stop, 1)
        await services.updates.complete(jobs)


async def start_chats(services: Services, tasks: asyncio.TaskGroup, stop: asyncio.Event) -> None:
    flooded, flooded_id = await open_room(services, -1, "Emoji Masters")
    await actions.set_plan(services, OLGA, "event", {"cap": 50_000, "player_cap": 20_000})
    await actions.set_room_limits(services, OLGA, flooded_id, {"plan": "event", "ceiling": 2})
    for account, burst in zip(FLOODERS, (400, 250, 150, 100), strict=True):
        tasks.create_task(keep_guessing(flooded, account, burst, stop))
    tapping, _ = await open_room(services, -9, "Quiz night")
    tasks.create_task(keep_tapping(services, tapping, stop))
    office, _ = await open_room(services, -2, "Office #random", guesses=14)
    await office.post("/pause")
    for number, title in enumerate(QUIET_TITLES):
        room, _ = await open_room(services, -3 - number, title)
        tasks.create_task(keep_guessing(room, ANA, 12 - 3 * number, stop))


async def take_pictures(page: Page) -> None:
    await asyncio.sleep(WATCHED_S)  # the charts fill while the console is open
    await page.screenshot(path=SCREENS / "console.png", full_page=True)
    await page.get_by_role("link", name="Emoji Masters").click()
    await asyncio.sleep(WATCHED_S / 2)
    await page.screenshot(path=SCREENS / "console-room.png", full_page=True)


async def photograph(settings: Settings, redis_url: str, stop: asyncio.Event) -> None:
    url = database_url(settings)
    async with (
        open_services(settings, redis_url, url, is_migrating=True, roles="bot worker") as services,
        serve_console(services) as address,
        open_browser() as browser,
        asyncio.TaskGroup() as tasks,
    ):
        page = await browser.new_page(viewport={"width": 1280, "height": 720})
        await page.goto(f"{address}enter#{make_token()}")
        await start_chats(services, tasks, stop)
        tasks.create_task(WorkerPool(services, SilentMessenger()).run(stop))
        await take_pictures(page)
        stop.set()


if __name__ == "__main__":
    fill_screens(photograph)
