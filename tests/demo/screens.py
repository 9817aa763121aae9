"""Takes the picture of the demo during a real flood: ``make screens``."""

import asyncio
import tempfile
from pathlib import Path

from playwright.async_api import expect

from testbed.browser import open_browser
from tests.demo.running import run_demo
from tests.support.browser import SCREENS


async def photograph(home: Path) -> None:
    async with run_demo(home) as url, open_browser() as browser:
        page = await browser.new_page(viewport={"width": 1_180, "height": 780})
        await page.goto(url)
        await expect(page.get_by_role("log")).to_contain_text("Round 1")
        await page.get_by_role("switch", name="Flood another room").click()
        await expect(page.locator("#flood-left")).to_have_text("1:31", timeout=60_000)
        await page.get_by_role("button", name="Pause all scoring").click()
        await expect(page.locator("#flood-left")).to_contain_text("1:0")
        await page.screenshot(path=SCREENS / "demo.png")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(photograph(Path(folder)))
