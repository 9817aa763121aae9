"""The Mini App explains the rules and the stars wherever they apply."""

import pytest
from playwright.async_api import Browser, expect

from testbed.browser import MiniAppPlayer
from testbed.room import ANA, Room
from tests.bot.web.miniapp.playing import secret_buttons
from tests.bot.web.miniapp.serving import serve_local_miniapp
from tests.support.browser import NARROW_PHONE

pytestmark = pytest.mark.slow


async def test_help_explains_rules_and_stars_without_a_round(room: Room, browser: Browser) -> None:
    unused = Room(room.services, -77)
    async with serve_local_miniapp(room.services, unused.location, ANA) as address:
        ana = await MiniAppPlayer.open(browser, address, **NARROW_PHONE)
        await ana.see("No round is running.")
        await ana.page.locator("#help").tap()
        await ana.see("Each earns the most in its place")
        await ana.see("Stars count for the weekly ranking")
        await unused.post("/newgame easy")
        await ana.see("Each earns 25% in its place")


async def test_win_in_a_private_chat_does_not_mention_missing_stars(
    room: Room, browser: Browser
) -> None:
    private = Room(room.services, ANA.tg_user_id, is_private=True)
    await private.post("/newgame easy")
    async with serve_local_miniapp(room.services, private.location, ANA) as address:
        link = f"{address}?tgWebAppStartParam=room"
        ana = await MiniAppPlayer.open(browser, link, **NARROW_PHONE)
        await ana.guess(*await secret_buttons(private))
        await ana.see("1 guess in")
        await expect(ana.page.locator("body")).not_to_contain_text("No stars", use_inner_text=True)
