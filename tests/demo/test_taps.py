"""A tap in the demo chat hits what the visitor saw. The test decides what the chat shows."""

from collections.abc import AsyncIterator
from typing import Final

import pytest
from playwright.async_api import Page, Route, expect
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.staticfiles import StaticFiles

from bot.web.server import serve
from demo.chat import STATIC, draw
from testbed.browser import open_browser
from testbed.fake_telegram import Chat, Message
from testbed.waiting import wait_until
from tests.demo.running import PHONE, send
from tests.support.fingers import find_centre, freeze_animations

pytestmark = pytest.mark.slow

_KEYS: Final = (("🍉", "🍎", "🍋", "🥦"), ("🍇", "🍒", "🥕", "🌰"), ("⌫", "Guess", "Mine", "Rules"))


class Visitor:
    """The demo page. Its server shows ``messages``, and records the texts that it gets."""

    def __init__(self, page: Page, chat: Chat) -> None:
        self.page = page
        self.chat = chat
        self.messages: list[Message] = []
        self.received: list[str] = []
        self._poll_count = 0
        self.board = self.post("wide " * 20, *_KEYS)

    def post(self, text: str, *rows: tuple[str, ...]) -> Message:
        message = self.chat.create_message(self.chat.telegram.bot, text)
        message.keyboard = [[_build_button(label) for label in row] for row in rows]
        self.messages.append(message)
        return message

    async def answer_poll(self, route: Route) -> None:
        self._poll_count += 1
        drawn = [(each.id, draw(each, self.chat.owner)) for each in self.messages]
        await route.fulfill(json={"messages": drawn, "emoji": [], "runs": {}})

    async def answer_action(self, route: Route) -> None:
        text = (route.request.post_data_json or {})["text"]
        self.received.append(text)
        await route.fulfill(json={"alert": "The rules"} if text == "Rules" else {})

    async def wait_for_poll(self) -> None:
        """Wait until the page has handled the current messages."""
        wanted = self._poll_count + 2
        await wait_until(lambda: self._poll_count >= wanted, "the page has polled")

    async def find(self, label: str) -> tuple[float, float]:
        return await find_centre(self.page.get_by_role("button", name=label).last)

    async def list_received(self) -> list[str]:
        """Return all earlier actions. They are sent in order, so a last message follows them."""
        await send(self.page, "last")
        await wait_until(lambda: "last" in self.received, "the last message has arrived")
        return [text for text in self.received if text != "last"]


def _build_button(label: str) -> dict[str, str]:
    return {"text": label, "callback_data": label, "style": "success" if label == "Guess" else ""}


@pytest.fixture
async def visitor(group: Chat) -> AsyncIterator[Visitor]:
    files = Starlette(routes=[Mount("/", StaticFiles(directory=STATIC, html=True))])
    async with serve("127.0.0.1:0", files) as port, open_browser() as browser:
        page = await browser.new_page(viewport=PHONE)
        visitor = Visitor(page, group)
        await page.route("**/state", visitor.answer_poll)
        await page.route("**/act", visitor.answer_action)
        await page.goto(f"http://127.0.0.1:{port}/")
        await page.get_by_role("button", name="Guess").scroll_into_view_if_needed()
        await freeze_animations(page)
        yield visitor


@pytest.mark.parametrize("change", ["score", "mark", "talk", "new board"])
async def test_press_counts_although_the_chat_changes_before_the_release(
    visitor: Visitor, change: str
) -> None:
    await visitor.page.mouse.move(*await visitor.find("🍎"))
    await visitor.page.mouse.down()
    match change:
        case "score":
            visitor.board.text += "\nchanged"
        case "mark":
            visitor.board.keyboard[0][0]["text"] = "changed"
        case "talk":
            visitor.post("changed")
        case _:
            visitor.post("changed", *_KEYS)
    await visitor.wait_for_poll()
    await visitor.page.mouse.up()
    await expect(visitor.page.get_by_role("log")).to_contain_text("changed")
    assert await visitor.list_received() == ["🍎"]


async def test_tap_meant_for_the_board_does_not_start_the_next_round(visitor: Visitor) -> None:
    guess = await visitor.find("Guess")
    await visitor.page.mouse.click(*guess)
    visitor.post("cracked it " * 10, ("Next round",))
    await expect(visitor.page.get_by_role("log")).to_contain_text("cracked it")
    await visitor.page.mouse.click(*guess)
    assert await visitor.list_received() == ["Guess"]
    await visitor.page.evaluate("document.getAnimations().forEach(each => each.finish())")
    await visitor.page.mouse.click(*guess)
    await wait_until(lambda: "Next round" in visitor.received, "a later tap counts")


async def test_keys_of_a_reposted_board_work_immediately(visitor: Visitor) -> None:
    key = await visitor.find("🍎")
    visitor.post("new " * 20, *_KEYS)
    await expect(visitor.page.get_by_role("log")).to_contain_text("new new")
    await visitor.page.mouse.click(*key)
    assert await visitor.list_received() == ["🍎"]


@pytest.mark.parametrize("label", ["OK", "Go to the newest message"])
async def test_tap_that_follows_a_vanishing_button_does_not_hit_a_key(
    visitor: Visitor, label: str
) -> None:
    key = await visitor.find("🍎")
    await visitor.page.mouse.click(*await visitor.find("Rules"))
    await expect(visitor.page.get_by_role("dialog")).to_be_visible()
    await visitor.page.locator("#down").evaluate("button => button.hidden = false")
    await visitor.page.mouse.click(*await visitor.find(label))
    await visitor.page.mouse.click(*key)
    assert await visitor.list_received() == ["Rules"]


async def test_message_stays_in_the_box_and_a_lost_tap_is_reported_while_disconnected(
    visitor: Visitor,
) -> None:
    await visitor.page.route("**/act", lambda route: route.abort())
    await send(visitor.page, "Hello")
    await visitor.page.mouse.click(*await visitor.find("🍎"))
    await expect(visitor.page.locator(".toasts")).to_contain_text("reach the demo")
    await expect(visitor.page.get_by_role("textbox")).to_have_value("Hello")
