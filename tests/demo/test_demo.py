"""``make demo``, as a stranger uses it in a browser."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path
from typing import Final

import pytest
from playwright.async_api import Page, expect

from engine.game.themes import THEMES
from testbed.browser import open_browser
from testbed.waiting import wait_until
from tests.bot.web.miniapp.axe import check_with_axe
from tests.demo.running import LAPTOP, guess_in_miniapp, press, run_demo, send

_KEEP_TOASTS: Final = """() => {
    const schedule = setTimeout;
    window.setTimeout = (callback, ms) => ms < 3000 && schedule(callback, ms);
}"""
"""On a busy machine, a toast could vanish before the next one appears."""
_READ_OVERFLOW: Final = """() => {
    const { scrollWidth, scrollHeight } = document.documentElement;
    return [scrollWidth - innerWidth, scrollHeight - innerHeight];
}"""


@pytest.fixture
async def page(tmp_path: Path) -> AsyncIterator[Page]:
    async with run_demo(tmp_path) as url, open_browser() as browser:
        page = await browser.new_page(viewport=LAPTOP)
        await page.goto(url)
        await expect(page.get_by_role("log")).to_contain_text("Welcome")
        yield page


def read_secret(home: Path) -> tuple[str, ...]:
    """Return the code of the visitor's first round."""
    (file,) = home.glob("*/.data/telegram/codemojex.sqlite")
    with closing(sqlite3.connect(file)) as database:
        (codes,) = database.execute("SELECT secret FROM rounds WHERE size = 'easy'").fetchone()
    return next(iter(THEMES.values())).emoji_of(codes.split())


async def test_visitor_plays_a_round_in_the_chat_and_the_mini_app_and_then_the_daily(
    page: Page, tmp_path: Path
) -> None:
    chat = page.get_by_role("log")
    miniapp = page.frame_locator("iframe")
    await page.get_by_role("button", name="Mini App").click()
    await expect(miniapp.locator("h1")).to_have_text("Friday Friends")
    await page.get_by_role("button", name="Group").click()
    await expect(chat).not_to_contain_text("Round 1")
    await press(page, "Play")
    await expect(chat).to_contain_text("Round 1")
    await check_with_axe(page)
    await page.emulate_media(color_scheme="dark")
    await expect(page.locator("body")).to_have_css("background-color", "rgb(21, 23, 27)")
    assert await page.evaluate(_READ_OVERFLOW) == [0, 0]

    await press(page, "Rules")
    alert = page.get_by_role("dialog")
    await expect(alert).to_contain_text("Find 4 of")
    await alert.get_by_role("button", name="OK").click()
    await expect(alert).to_be_hidden()

    await send(page, "/pause")
    await expect(chat).to_contain_text("Alex\u2069 paused")
    await chat.evaluate("list => list.scrollTo(0, 0)")
    await page.request.post(f"{page.url}act", data={"verb": "send", "text": "/resume"})
    resumed = chat.get_by_text("resumed")
    await expect(resumed).to_be_attached()
    await expect(resumed).not_to_be_in_viewport()
    down = page.get_by_role("button", name="Go to the newest message")
    await down.click()
    await expect(chat.locator("section").last).to_be_in_viewport()
    await expect(down).to_be_hidden()

    secret = read_secret(tmp_path)
    await send(page, "Watch this")
    await send(page, secret[0] * len(secret))
    await expect(chat.locator("section:has(.huge) ~ .buttons")).to_contain_text("Alex")
    await expect(page.locator("circle.you")).to_have_count(1)
    await page.get_by_role("button", name="Mini App").click()
    await expect(miniapp.locator(".row", has_text="You")).to_have_count(1)
    await guess_in_miniapp(page, [secret[1]] * len(secret))  # no friend has tried a probe
    await expect(page.locator("circle.you")).to_have_count(2)

    await page.get_by_role("button", name="Group").click()
    await page.evaluate(_KEEP_TOASTS)
    toasts = page.locator(".toasts p")
    for emoji in secret:
        await press(page, emoji)
        await expect(toasts.last).to_contain_text(emoji)
    await press(page, "Guess")
    await expect(chat).to_contain_text("Alex\u2069 cracked it")
    await press(page, "Today's code")
    await expect(miniapp.locator("#keyboard button")).to_have_count(10)
    await expect(page.get_by_role("button", name="Daily", pressed=True)).to_be_visible()

    await page.set_viewport_size({"width": 320, "height": 568})
    sideways, _ = await page.evaluate(_READ_OVERFLOW)
    assert sideways == 0


async def test_one_button_makes_the_flooding_room_wait_until_its_ceiling_is_back(
    page: Page,
) -> None:
    async def read_wait_s(room: str) -> float:
        figure = page.locator(f"#{room}-room strong")
        await expect(figure).to_have_text(re.compile(r"^[\d.]+ s$"))
        text = await figure.inner_text()
        return float(text.removesuffix(" s"))

    async def is_only_the_flood_slow() -> bool:
        flooding_s = await read_wait_s("flooding")
        quiet_s = await read_wait_s("quiet")
        return flooding_s > max(3, 3 * quiet_s)

    flooding = page.locator("#flooding-room")
    await expect(flooding).to_contain_text("quiet now")
    await page.get_by_role("button", name="Flood another room").click()
    await expect(flooding).to_contain_text("guesses are waiting. Its ceiling is 1.")
    await expect(page.locator("#quiet-room")).to_contain_text("another quiet room")
    await press(page, "Play")
    await expect(page.locator("#quiet-room")).not_to_contain_text("another quiet room")
    await wait_until(is_only_the_flood_slow, "only the flooding room waits", poll_ms=250)
    await expect(flooding).to_contain_text(re.compile("ceiling is 96|quiet now"))

    await page.goto(f"{page.url}console")
    await page.get_by_role("link", name="Flooders").click()
    plot = page.locator(".tile", has_text="Waiting guesses").locator("polyline")
    points = await plot.get_attribute("points")
    assert len(str(points).split()) > 4  # sampled before the page was open
