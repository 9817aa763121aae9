"""The simulated chat has the sizes that we measured in Telegram Web, and the board fits in it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

import pytest
from playwright.async_api import Page

from bot.telegram.keyboards import build_round_keyboard
from bot.texts.render import Renderer
from bot.texts.translations import TRANSLATIONS
from engine.game.rules import SIZES
from engine.ids import RoomId
from testbed.browser import open_browser
from testbed.fake_telegram import Chat, Message, User
from testbed.fake_telegram.text import parse_html
from tests.bot.telegram.phone import BIG, SMALL, show_chat
from tests.bot.texts.boards import build_boards

_HAS_ROBOTO: Final = "new FontFace('trial', 'local(Roboto)').load().then(() => true, () => false)"
_LIST_WRAPPED: Final = """all => all
    .filter(each => each.getBoundingClientRect().height > 1.5 * 21)
    .map(each => each.textContent)"""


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


def create_bot_message(chat: Chat, html: str) -> Message:
    message = chat.create_message(chat.telegram.bot, *parse_html(html))
    message.html = html
    return message


async def test_fullest_board_fits_between_header_and_composer_of_a_small_phone(
    page: Page, group: Chat, ana: User
) -> None:
    await skip_without_roboto(page)
    *_, board = build_boards(SIZES["classic"])
    room_id = RoomId("ROM00000000000")
    for language in TRANSLATIONS:
        renderer = Renderer(language)
        keyboard = build_round_keyboard(renderer, room_id, board.round, board.keyboard, "https://a")
        message = create_bot_message(group, renderer.render_board(board))
        message.keyboard = [[key.to_dict() for key in row] for row in keyboard.inline_keyboard]
        await show_chat(page, [message], ana, SMALL)
        assert await measure(page, "section", "top") >= await measure(page, "header", "bottom")


async def test_no_line_of_a_board_wraps_on_a_small_phone(
    page: Page, group: Chat, ana: User
) -> None:
    """A line that wraps moves the buttons while players tap."""
    await skip_without_roboto(page)
    lines = set()
    for language in TRANSLATIONS:
        lines.add(Renderer(language).text("board_probe"))
        for renderer in (Renderer(language), Renderer(language, "reply")):
            for board in build_boards(SIZES["classic"]):
                lines.update(renderer.render_board(board).split("\n"))
    await show_chat(page, [create_bot_message(group, line) for line in sorted(lines)], ana, SMALL)
    assert await page.locator(".text").evaluate_all(_LIST_WRAPPED) == []


async def skip_without_roboto(page: Page) -> None:
    if not await page.evaluate(_HAS_ROBOTO):
        pytest.skip("the font Roboto is not installed")
