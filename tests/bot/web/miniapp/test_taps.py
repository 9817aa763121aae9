"""A tap acts on what the player saw, although controls appear, vanish and move."""

import pytest
from playwright.async_api import Browser, expect

from testbed.browser import MiniAppPlayer
from testbed.room import BEN, Room
from tests.bot.web.miniapp.playing import post_buttons, secret_buttons
from tests.support.browser import SMALL_PHONE
from tests.support.fingers import find_centre, freeze_timers

pytestmark = pytest.mark.slow


async def read_draft(player: MiniAppPlayer) -> list[str]:
    return await player.page.locator("#slots button").all_text_contents()


async def test_double_tap_on_the_tips_only_closes_them(
    room: Room, address: str, browser: Browser
) -> None:
    await post_buttons(room, [0, 0, 1, 1])
    ana = await MiniAppPlayer.open(browser, address, **SMALL_PHONE)
    await ana.tap(2, 3)
    draft = await read_draft(ana)
    above_row = await find_centre(ana.page.locator(".row"))
    await freeze_timers(ana.page)
    await ana.page.locator("#help").tap()
    await ana.page.clock.run_for(1_000)
    for _ in range(2):
        await ana.page.touchscreen.tap(*above_row)
    await expect(ana.page.locator("#tips")).to_be_hidden()
    assert await read_draft(ana) == draft


async def test_double_tap_on_the_question_mark_leaves_the_tips_open(
    address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    position = await find_centre(ana.page.locator("#help"))
    await freeze_timers(ana.page)
    for _ in range(2):
        await ana.page.touchscreen.tap(*position)
    await expect(ana.page.locator("#tips")).to_be_visible()


async def test_tap_that_follows_joining_the_next_round_enters_nothing(
    room: Room, address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    key = await find_centre(ana.page.locator("#keyboard button").last)
    await room.post("/endgame")
    await ana.see("The round was stopped")
    await room.post("/newgame", BEN)
    join = ana.page.get_by_role("button", name="Join in")
    await join.tap(trial=True)
    await freeze_timers(ana.page)
    await join.tap()
    await ana.see("Find 4 different emoji")
    await ana.page.touchscreen.tap(*key)
    assert await read_draft(ana) == [""] * 4


@pytest.mark.parametrize("is_touch", [False, True])
async def test_pressed_row_is_copied_although_a_new_guess_moves_it(
    room: Room, address: str, browser: Browser, *, is_touch: bool
) -> None:
    secret = await secret_buttons(room)
    await post_buttons(room, secret[::-1])
    ana = await MiniAppPlayer.open(browser, address)
    rows = ana.page.locator(".row")
    pressed = await rows.locator("i").all_text_contents()
    x, y = await find_centre(rows)
    devtools = await ana.page.context.new_cdp_session(ana.page)
    if is_touch:
        touch = {"type": "touchStart", "touchPoints": [{"x": x, "y": y}], "timestamp": 1}
        await devtools.send("Input.dispatchTouchEvent", touch)
    else:
        await ana.page.mouse.move(x, y)
        await ana.page.mouse.down()
    await post_buttons(room, [*secret[:2], secret[3], secret[2]])
    await expect(rows).to_have_count(2)
    if is_touch:
        release = {"type": "touchEnd", "touchPoints": [], "timestamp": 1.2}
        await devtools.send("Input.dispatchTouchEvent", release)
    else:
        await ana.page.mouse.up()
    await expect(ana.page.locator("#slots button")).to_have_text(pressed)
