"""Runs a headless browser, and plays the Mini App in it."""

import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, Final
from unittest.mock import patch

from playwright.async_api import Browser, BrowserContext, Page, async_playwright, expect

from testbed.servers.tools import Missing, provide_chromium, provide_fonts, require
from testbed.waiting import TIMEOUT_S

PHONE: Final[dict[str, Any]] = {"viewport": {"width": 390, "height": 844}, "has_touch": True}
_ARGUMENTS: Final = ["--disable-gpu", "--disable-software-rasterizer"]
"""Disable GPU emulation to save CPU time."""


@asynccontextmanager
async def open_browser() -> AsyncIterator[Browser]:
    chromium = require(provide_chromium())
    environment = dict(chromium.environment)
    if not isinstance(fonts := provide_fonts(), Missing):
        environment["FONTCONFIG_FILE"] = str(fonts)
    expect.set_options(timeout=TIMEOUT_S * 1_000)
    async with AsyncExitStack() as stack:
        # Playwright's driver needs the variables too, and passes them on to the browser.
        with patch.dict(os.environ, environment):
            playwright = await stack.enter_async_context(async_playwright())
        browser = await playwright.chromium.launch(executable_path=chromium.path, args=_ARGUMENTS)
        try:
            yield browser
        finally:
            await browser.close()


class MiniAppPlayer:
    """A player using the Mini App."""

    def __init__(self, page: Page) -> None:
        self.page = page
        self.errors: list[str] = []
        page.on("pageerror", lambda error: self.errors.append(str(error)))

    @classmethod
    async def open(cls, browser: Browser, address: str, **device: Any) -> MiniAppPlayer:
        """Open the Mini App, on a phone screen by default, and wait for the room to load.

        Animations are off by default, because drawing them costs more than the rest of a test.
        """
        options = {**PHONE, "timezone_id": "UTC", "reduced_motion": "reduce", **device}
        context: BrowserContext = await browser.new_context(**options)
        player = cls(await context.new_page())
        await player.page.goto(address)
        await expect(player.page.locator("body")).not_to_have_attribute("data-state", "loading")
        return player

    async def tap(self, *buttons: int) -> None:
        """Tap emoji by button index."""
        for button in buttons:
            await self.page.locator("#keyboard button").nth(button).tap()

    async def guess(self, *buttons: int) -> str:
        """Enter and submit a guess. Return the text shown next to the slots."""
        clear = self.page.get_by_role("button", name="Clear the row")
        if buttons and await clear.is_visible():
            await clear.tap()
        await self.tap(*buttons)
        await self.page.locator("#guess").tap()
        score = self.page.locator("output", has_text="%")
        end = self.page.locator("body[data-state=over]")  # shown instead of a score after a win
        await expect(score.or_(end).first).to_be_attached()
        return " ".join((await self.page.locator("output").inner_text()).split())

    async def see(self, sentence: str) -> None:
        """Wait until a sentence is shown."""
        await expect(self.page.get_by_text(sentence).filter(visible=True).first).to_be_visible()
