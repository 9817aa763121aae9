"""Takes the pictures of the demo during a real flood: ``make screens``."""

import asyncio
import tempfile
from pathlib import Path

from playwright.async_api import Page, expect

from testbed.browser import open_browser
from tests.demo.running import LAPTOP, guess_in_miniapp, press, run_demo
from tests.support.browser import SCREENS


async def wait_for_countdown(page: Page, seconds: int) -> None:
    await page.wait_for_function(f"flood.textContent === 'Flooding: {seconds} s'")


async def photograph(home: Path) -> None:
    """Save the group in light colours, and the Mini App in dark ones."""
    async with run_demo(home) as url, open_browser() as browser:
        page = await browser.new_page(viewport=LAPTOP)
        await page.goto(url)
        await asyncio.sleep(25)  # the plot fills
        await press(page, "Play")
        keys = page.locator("#emoji button")
        await expect(keys).to_have_count(8)
        emoji = await keys.all_text_contents()
        await page.get_by_role("button", name="Flood another room").click()

        await wait_for_countdown(page, 25)
        await page.get_by_role("button", name="Mini App").click()
        await guess_in_miniapp(page, emoji[:4])
        await page.get_by_role("button", name="Group").click()
        await wait_for_countdown(page, 18)
        for label in (*emoji[2:6], "Guess"):
            await press(page, label)
        await wait_for_countdown(page, 12)
        await expect(page.locator(".toasts p")).to_have_count(0)
        await page.screenshot(path=SCREENS / "demo.png")

        await page.emulate_media(color_scheme="dark")
        await page.get_by_role("button", name="Mini App").click()
        await wait_for_countdown(page, 9)
        await page.screenshot(path=SCREENS / "demo-dark.png")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(photograph(Path(folder)))
