"""Saves screenshots of a game night: ``python -m tests.bot.web.miniapp.night_screens FOLDER``."""

import asyncio
import sys
from functools import partial
from pathlib import Path
from typing import Final

from playwright.async_api import Browser, expect

from bot.composition.services import open_services
from bot.runtime.database import database_url
from bot.settings import Settings
from engine.game.model import Account, ChatLocation
from engine.service.workers.pool import WorkerPool
from testbed.browser import MiniAppPlayer, open_browser
from testbed.room import ANA, BEN, MIRA, Room, SilentMessenger
from tests.bot.web.miniapp.playing import earn_marks, link_to_telegram, win_rounds
from tests.bot.web.miniapp.serving import serve_local_miniapp
from tests.support.browser import NARROW_PHONE, fill_screens

LOCALES: Final = ("en", "ru", "ar")
EARLIER_WINNERS: Final = (MIRA, ANA, MIRA, Account(4, "Александра"), Account(5, "ليلى"), MIRA)


async def take_evening(browser: Browser, room: Room, folder: Path, locale: str) -> None:
    async def save(name: str, awaited_selector: str) -> None:
        await expect(ana.page.locator(awaited_selector)).to_be_visible()
        await ana.page.screenshot(path=folder / f"{locale}-{name}.png")

    await room.post("/gamenight")
    await win_rounds(room, *EARLIER_WINNERS)
    await room.post("/newgame classic")
    await earn_marks(room)
    async with serve_local_miniapp(room.services, room.location, ANA) as address:
        ana = await MiniAppPlayer.open(browser, address, locale=locale, **NARROW_PHONE)
        await link_to_telegram(ana.page)
        await save("1-round", "#night-line")
        await win_rounds(room, BEN)
        await save("2-break", "#panel .seal")
        await room.post("/pause 10m")
        await save("3-paused-break", "#pause")
        await room.post("/resume")
        await expect(ana.page.locator("#pause")).to_be_hidden()
        await room.post("/endgame")
        await save("4-winner", "#panel .main")


async def photograph(folder: Path, settings: Settings, redis_url: str, stop: asyncio.Event) -> None:
    url = database_url(settings)
    async with open_services(settings, redis_url, url, is_migrating=True) as services:
        working = asyncio.create_task(WorkerPool(services, SilentMessenger()).run(stop))
        async with open_browser() as browser:
            for number, locale in enumerate(LOCALES):
                room = Room(services)
                room.location = ChatLocation(-1001 - number, title="Friday Friends")
                await take_evening(browser, room, folder, locale)
        stop.set()
        await working


if __name__ == "__main__":
    fill_screens(partial(photograph, Path(sys.argv[1])))
