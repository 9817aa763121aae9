"""Presses at screen positions. A locator's ``click`` waits for a still page, and a finger won't."""

from playwright.async_api import Locator, Page


async def find_centre(element: Locator) -> tuple[float, float]:
    """Return the position of an element in CSS pixels."""
    box = await element.bounding_box()
    assert box is not None
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


async def freeze_animations(page: Page) -> None:
    """Stop the animation clock, so that controls ignore taps however slow the test is."""
    devtools = await page.context.new_cdp_session(page)
    await devtools.send("Animation.enable")
    await devtools.send("Animation.setPlaybackRate", {"playbackRate": 0})


async def freeze_timers(page: Page) -> None:
    """Stop the page's timers, so that two taps are a double tap however slow the test is."""
    await page.clock.install(time=0)
    await page.clock.pause_at(60)
