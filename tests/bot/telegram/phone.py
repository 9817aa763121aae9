"""Shows a simulated chat on a phone's screen, in a browser."""

from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Final, NamedTuple

from playwright.async_api import Page

from demo.chat import STATIC, draw
from engine.game.themes import THEMES
from testbed.fake_telegram import Message, Press, User


class Screen(NamedTuple):
    """In CSS pixels. Without a ``height``, the screen is as high as its messages."""

    width: int
    height: int | None


BIG: Final = Screen(390, 780)
SMALL: Final = Screen(360, 640)
_STYLE: Final = (STATIC / "chat.css").read_text() + Path(__file__).with_suffix(".css").read_text()
_KEYBOARD: Final = " ".join((*THEMES["fruits"].emoji, *THEMES["animals"].emoji))


async def show_chat(
    page: Page,
    messages: Sequence[Message],
    viewer: User,
    screen: Screen,
    *,
    presses: Sequence[Press] = (),
    has_keyboard: bool = False,
) -> None:
    """Render messages with the toasts for ``presses``, and optionally an emoji keyboard."""
    chat = messages[0].chat
    header = f"{escape(chat.title)}<small>{len(chat.members)} members</small>"
    if chat.kind == "private":
        header = "Codemojex<small>bot</small>"
    kind = "" if screen.height else "cropped"
    content = "".join(draw(message, viewer) for message in messages)
    keyboard = f"<aside>{_KEYBOARD}</aside>" if has_keyboard else ""
    await page.set_viewport_size({"width": screen.width, "height": screen.height or 1})
    await page.set_content(
        f'<!doctype html><meta charset=utf-8><style>{_STYLE}</style><body class="chat {kind}">'
        f"<header>{header}</header><main>{content}</main><footer>Message</footer>"
        f"{keyboard}{_draw_answers(presses)}"
    )


def _draw_answers(presses: Sequence[Press]) -> str:
    toasts = ""
    alerts = ""
    for press in presses:
        text = f"<p>{escape(press.answer.result())}</p>"
        if press.is_alert:
            alerts += f"<dialog open>{text}<button>OK</button></dialog>"
        else:
            toasts += text
    return f'<div class="toasts">{toasts}</div>{alerts}'
