"""Draws a simulated chat as Telegram's apps do, for the demo and for the pictures in the docs."""

import re
from html import escape
from pathlib import Path
from typing import Final

from tests.support.fake_telegram import Chat, Message, User
from tests.support.fake_telegram.text import Json

STATIC: Final = Path(__file__).with_name("static")
_TIME: Final = re.compile(r"<tg-time[^>]*>(.*?)</tg-time>")


def list_visible(chat: Chat) -> list[Message]:
    return [each for each in chat.messages.values() if each.text and not each.is_deleted]


def draw(message: Message, viewer: User) -> str:
    """Return a message and its buttons as HTML. ``static/chat.css`` has the style."""
    content = _TIME.sub(r"\1", message.html) or escape(message.text)
    if message.reply_to:
        content = f"<cite>{escape(message.reply_to.text)}</cite>{content}"
    if message.sender and message.sender is not viewer:
        content = f'<b class="sender">{escape(message.sender.first_name)}</b>{content}'
    rows = ""
    for row in message.keyboard:
        rows += f'<div class="row">{"".join(map(_draw_button, row))}</div>'
    kind = "buttons" if rows else ""
    if message.sender is viewer:
        kind = "mine"
    return f'<section class="{kind}"><article>{content}</article>{rows}</section>'


def _draw_button(button: Json) -> str:
    style = button.get("style", "")
    data = escape(button.get("callback_data", ""))
    return f'<button class="{style}" value="{data}">{escape(button["text"])}</button>'
