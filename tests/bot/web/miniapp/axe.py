"""Checks a page's accessibility with axe-core."""

from __future__ import annotations

from axe_playwright_python.async_playwright import Axe  # type: ignore[import-untyped]
from playwright.async_api import Page


async def check_with_axe(page: Page) -> None:
    for colours in ("light", "dark"):
        await page.emulate_media(color_scheme=colours)
        results = await Axe().run(page)
        assert results.violations_count == 0, f"{colours}: {results.generate_report()}"
