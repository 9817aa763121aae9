"""Deep links into the bot: https://core.telegram.org/bots/features#deep-linking."""

from typing import Final

from bot.signing import sign
from engine.ids import RoomId

TODAY: Final = "today"
"""Opens the daily, as a command and as the parameter of /start."""


def link_daily(bot_link: str) -> str:
    """Return a link that opens the daily in the private chat with the bot."""
    return f"{bot_link}?start={TODAY}"


def link_add_to_group(bot_link: str) -> str:
    """Return a link that lets a player pick a group, and adds the bot to it."""
    return f"{bot_link}?startgroup=play"


def miniapp_link(username: str, key: bytes, room: RoomId) -> str:
    """Return a signed link that opens a room in the Mini App."""
    return f"https://t.me/{username}?startapp={room}-{sign(key, 'room', room)}"
