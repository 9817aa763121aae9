"""The simulated chat has the sizes that we measured in Telegram Web, at 390x780."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
from playwright.async_api import Page

from tests.bot.telegram.phone import BIG, show_chat
from tests.support.browser import open_browser
from tests.support.fake_telegram import Chat, User


@pytest.fixture
async def page() -> AsyncIterator[Page]:
    async with open_browser() as browser:
        yield await browser.new_page()


async def measure(page: Page, selector: str, side: str) -> list[int]:
    """Return a side of each element's box, such as ``height`` or ``top``."""
    script = "(all, side) => all.map(each => Math.round(each.getBoundingClientRect()[side]))"
    return list(await page.locator(selector).evaluate_all(script, side))


async def test_messages_keys_and_answers_are_as_big_as_in_telegram_web(
    page: Page, group: Chat, ana: User, ben: User
) -> None:
    typed = [group.create_message(ben, text) for text in ("🍉🍎🌶️🥦", "🍉🍎🌶️🥦🍋", "🍉🍎 no")]
    board = group.create_message(group.telegram.bot, "wide " * 10 + "\nlast")
    board.keyboard = [[{"text": "🍉", "callback_data": "key"}] * 8]
    presses = [await group.press(ana, board, "🍉") for _ in range(3)]
    for press in presses:
        press.answer.set_result("one\ntwo")
    presses[-1].is_alert = True
    await show_chat(page, [*typed, board], ana, BIG, presses=presses)
    assert await measure(page, "article", "height") == [78, 64, 27 + 21, 27 + 3 * 21]
    assert await measure(page, ".emoji", "width") == [21, 21]
    assert await measure(page, ".row button", "width") == [33] * 8
    assert await measure(page, ".row button", "height") == [36] * 8
    assert await measure(page, ".toasts p", "top") == [68, 130]
    assert await page.get_by_role("dialog").locator("p").inner_text() == "one two"
