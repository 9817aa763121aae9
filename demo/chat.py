"""Draws a simulated chat as Telegram Web does, for the demo and for the pictures in the docs."""

import re
import time
from html import escape
from pathlib import Path
from typing import Final

import regex

from bot.web.logo import LOGO_URL
from engine.game.emoji import find_emoji, split_at_emoji, strip_invisible
from testbed.fake_telegram import Chat, Message, User
from testbed.fake_telegram.text import Json

STATIC: Final = Path(__file__).with_name("static")
_TIME: Final = re.compile(r"<tg-time[^>]*>(.*?)</tg-time>")
_TIME_OF_DAY: Final = re.compile(r'<tg-time unix="(\d+)" format="t">.*?</tg-time>')
_EMOJI: Final = regex.compile(r"(?=\p{Emoji_Presentation}|.\ufe0f)\X")
_MAX_HUGE_EMOJI: Final = 7


def list_visible(chat: Chat) -> list[Message]:
    return [each for each in chat.messages.values() if each.text and not each.is_deleted]


def draw(message: Message, viewer: User) -> str:
    """Return a message and its buttons as HTML. ``static/chat.css`` has the style."""
    name = ""
    avatar = ""
    if message.sender and message.sender is not viewer and message.chat.kind != "private":
        name = message.sender.first_name
        avatar = _draw_avatar(message.sender, message.chat)
    rows = ""
    for row in message.keyboard:
        rows += f'<div class="row">{"".join(map(_draw_button, row))}</div>'
    kind = "buttons" if rows else ""
    if message.sender is viewer:
        kind = "mine"
    return f'<section class="{kind}">{_draw_bubble(message, name)}{rows}{avatar}</section>'


def _draw_avatar(sender: User, chat: Chat) -> str:
    if sender is chat.telegram.bot:
        return f'<img class="avatar" src="{LOGO_URL}" alt="">'
    return f'<span class="avatar" aria-hidden="true">{escape(sender.first_name[0])}</span>'


def _draw_bubble(message: Message, name: str) -> str:
    bare_text = strip_invisible(message.text)
    has_other_text = any(split_at_emoji(bare_text))
    emoji_count = 0 if has_other_text else len(find_emoji(bare_text))
    if 0 < emoji_count <= _MAX_HUGE_EMOJI and not message.reply_to:
        style = f"--count: {emoji_count}"
        return f'<article class="huge" style="{style}">{escape(message.text)}</article>'
    head = f'<b class="sender">{escape(name)}</b>' if name else ""
    if message.reply_to:
        head += f"<cite>{escape(message.reply_to.text)}</cite>"
    text = _TIME_OF_DAY.sub(lambda tag: _format_local_time(int(tag[1]) * 1_000), message.html)
    text = _TIME.sub(r"\1", text) or escape(message.text)
    text = text.replace("</blockquote>\n", "</blockquote>")  # a quote ends its line by itself
    text = _EMOJI.sub(r'<span class="emoji">\g<0></span>', text)
    clock = _format_local_time(message.sent_ms)
    return f'<article>{head}<span class="text">{text}</span><time>{clock}</time></article>'


def _format_local_time(time_ms: int) -> str:
    return time.strftime("%H:%M", time.localtime(time_ms / 1_000))


def _draw_button(button: Json) -> str:
    style = button.get("style", "")
    data = escape(button.get("callback_data") or button.get("url", ""))
    label = _EMOJI.sub(r"<span>\g<0></span>", escape(button["text"]))
    return f'<button class="{style}" value="{data}">{label}</button>'
