"""Takes the pictures of the demo, with real floods, and of the logo: ``make screens``."""

import asyncio
import tempfile
from pathlib import Path

from playwright.async_api import Browser, expect

from bot.web.logo import LOGO_URL
from testbed.browser import open_browser
from tests.demo.running import LAPTOP, press, run_demo
from tests.support.browser import SCREENS


async def photograph_logo(browser: Browser) -> None:
    """Save the logo for @BotFather's /setuserpic. Telegram crops it to a circle."""
    page = await browser.new_page()
    await page.set_content(f'<img src="{LOGO_URL}" width="640">')
    await page.locator("img").screenshot(path=SCREENS / "logo.png", omit_background=True)


async def photograph(home: Path) -> None:
    """Save the logo, the first screens, and the results of both floods."""
    async with run_demo(home) as url, open_browser() as browser:
        await photograph_logo(browser)
        page = await browser.new_page(viewport={"width": 390, "height": 780})
        await page.goto(url)
        keys = page.locator("#emoji button")
        await expect(keys).to_have_count(8)
        emoji = await keys.all_text_contents()
        await page.screenshot(path=SCREENS / "demo-phone.png")

        await page.set_viewport_size(LAPTOP)
        await page.reload()
        await expect(keys).to_have_count(8)
        await page.screenshot(path=SCREENS / "demo-laptop.png")
        for queue, guess in (("fifo", emoji[:4]), ("lanes", emoji[2:6])):
            button = page.locator(f"#{queue} button")
            await button.click()
            await expect(button).to_have_text("Flooding: 12 s")
            for label in (*guess, "Guess"):
                await press(page, label)
            await expect(button).to_contain_text("again")
        await expect(page.get_by_role("log")).to_contain_text("Mira")
        await page.screenshot(path=SCREENS / "demo.png")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(photograph(Path(folder)))
