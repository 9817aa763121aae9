"""``make demo``, as a stranger uses it in a browser."""

from __future__ import annotations

import re
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Final

from playwright.async_api import Page, expect

from engine.game.themes import THEMES
from testbed.browser import open_browser
from tests.demo.running import run_demo

_KEEP_TOASTS: Final = """() => {
    const schedule = setTimeout;
    window.setTimeout = (callback, ms) => ms < 3000 && schedule(callback, ms);
}"""
"""On a busy machine, a toast could vanish before the next one appears."""


def read_secret(home: Path) -> tuple[str, ...]:
    """Return the code of the friends' first round."""
    (file,) = home.glob("*/.data/telegram/codemojex.sqlite")
    with closing(sqlite3.connect(file)) as database:
        (codes,) = database.execute("SELECT secret FROM rounds WHERE size = 'easy'").fetchone()
    return next(iter(THEMES.values())).emoji_of(codes.split())


async def send(page: Page, text: str) -> None:
    await page.get_by_label("Message").fill(text)
    await page.get_by_role("button", name="Send", exact=True).click()


async def press(page: Page, label: str) -> None:
    await page.get_by_role("log").get_by_role("button", name=label).last.click()


async def test_stranger_plays_a_round_pauses_it_and_floods_another_room(tmp_path: Path) -> None:
    async with run_demo(tmp_path) as url, open_browser() as browser:
        page = await browser.new_page()
        await page.goto(url)
        chat = page.get_by_role("log")
        await expect(page.locator("header")).to_contain_text("simulated")
        await expect(chat).to_contain_text("Round 1")
        await send(page, "/pause")
        await expect(chat).to_contain_text("Alex\u2069 paused")
        await press(page, "Resume")
        await expect(chat).to_contain_text("resumed")

        await page.get_by_role("switch", name="Flood another room").click()
        await page.get_by_role("button", name="Pause all scoring").click()
        await expect(page.locator("#waiting")).to_contain_text("scoring paused")
        axis_of_backlog = re.compile(r"400|600|,000")
        await expect(page.locator("#waiting")).to_contain_text(axis_of_backlog)
        await expect(page.locator("#latency circle").nth(1)).to_be_visible()
        await page.get_by_role("switch", name="Flood another room").click()

        await press(page, "The rules")
        alert = page.get_by_role("dialog")
        await expect(alert).to_contain_text("Find 4 of")
        await alert.get_by_role("button", name="OK").click()
        await expect(alert).to_be_hidden()

        secret = read_secret(tmp_path)
        await send(page, "Watch this")
        await send(page, secret[0] * len(secret))
        await expect(chat.locator("section:has(.huge) ~ .buttons")).to_contain_text("Alex")
        await expect(chat.get_by_role("button", name="Guess")).to_have_count(1)

        await page.evaluate(_KEEP_TOASTS)
        toasts = page.locator(".toasts p")
        for emoji in secret:
            await press(page, emoji)
            await expect(toasts.last).to_contain_text(emoji)
        await expect(toasts.nth(-len(secret))).to_contain_text(secret[0])
        await press(page, "Guess")
        await expect(chat).to_contain_text("Alex\u2069 cracked it")
        await press(page, "Today's code")
        await expect(page.get_by_role("log", name="Private chat")).to_contain_text("6 guesses")
        await page.goto(f"{url}console")
        await expect(page.get_by_role("link", name="Flooders")).to_be_visible()
