"""Checks a page's accessibility with axe-core."""

from typing import Final

from axe_playwright_python.async_playwright import Axe
from axe_playwright_python.base import AxeResults
from playwright.async_api import Page

_CHECK_COLOURS: Final = """axe.run({
    runOnly: ["color-contrast", "link-in-text-block"], resultTypes: ["violations"],
})"""


async def check_with_axe(page: Page) -> None:
    """Check all rules in the light theme, and those about colours in the dark one too."""
    await page.emulate_media(color_scheme="light")
    light = await Axe().run(page)
    assert light.violations_count == 0, light.generate_report()
    await page.emulate_media(color_scheme="dark")
    dark = AxeResults(await page.evaluate(_CHECK_COLOURS))
    assert dark.violations_count == 0, dark.generate_report()
