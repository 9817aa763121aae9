"""A hidden player is not named in an open Mini App."""

from collections.abc import Awaitable, Callable

import pytest
from playwright.async_api import Browser, expect

from engine.game.model import Ban
from engine.service.admin.bans import forget_ban, record_departure, record_mute
from engine.service.play import miniapp_views
from testbed.browser import MiniAppPlayer
from testbed.room import BEN, MIRA, Room
from tests.bot.web.miniapp.playing import post_buttons, secret_buttons
from tests.engine.service.deleting import press_delete

pytestmark = pytest.mark.slow

HIDE_BEN: dict[str, Callable[[Room], Awaitable[object]]] = {
    "ignored": lambda room: room.post("/ignore", replied_to=BEN),
    "muted": lambda room: record_mute(room.services, -1001, BEN.tg_user_id, None),
    "removed": lambda room: record_departure(room.services, -1001, BEN.tg_user_id),
    "deleted": press_delete,
}


@pytest.mark.parametrize("how", HIDE_BEN)
async def test_hidden_leader_loses_the_name_without_a_reload_and_after_one(
    room: Room, address: str, browser: Browser, how: str
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    await post_buttons(room, (await secret_buttons(room))[::-1])
    await expect(ana.page.locator("#leader")).to_have_text("👑Ben60%")
    await HIDE_BEN[how](room)
    for _ in ("open", "reloaded"):
        await expect(ana.page.locator("#leader")).to_have_text("👑👤60%")
        await expect(ana.page.locator("#board bdi")).to_have_text(["👤"])
        assert "Ben" not in await ana.page.locator("body").inner_html()
        await ana.page.reload()


async def test_winner_is_hidden_on_the_result_and_named_again_after_returning(
    room: Room, address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    await post_buttons(room, await secret_buttons(room))
    await ana.see("Ben cracked it")
    await HIDE_BEN["removed"](room)
    await ana.see("👤 cracked it")
    await forget_ban(room.services, -1001, BEN.tg_user_id, Ban.DEPARTED)
    await ana.see("Ben cracked it")


async def test_name_goes_from_a_guess_that_a_long_round_no_longer_lists(
    room: Room, address: str, browser: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(miniapp_views, "MAX_LISTED_GUESSES", 1)
    monkeypatch.setattr(miniapp_views, "MAX_BEST_GUESSES", 1)
    first, second, *rest = await secret_buttons(room)
    ana = await MiniAppPlayer.open(browser, address)
    await post_buttons(room, [first, first, *rest])
    await ana.see("Ben")
    await post_buttons(room, [second, first, *rest], MIRA)
    await press_delete(room)
    await expect(ana.page.locator("#board bdi")).to_have_text(["👤", "Mira"])
