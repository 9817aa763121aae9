"""Deep links into the bot: https://core.telegram.org/bots/features#deep-linking."""

from typing import Final

from bot.signing import sign
from engine.ids import RoomId

TODAY: Final = "today"
"""The command name and /start parameter that open the daily puzzle."""


def link_daily(bot_link: str) -> str:
    """Return a link that opens the daily puzzle in a private chat with the bot."""
    return f"{bot_link}?start={TODAY}"


def link_reminder(bot_link: str) -> str:
    """Return a link that opens the reminder setting in a private chat with the bot."""
    return f"{bot_link}?start=reminder"


def link_add_to_group(bot_link: str) -> str:
    """Return a link that prompts the user to add the bot to a group."""
    return f"{bot_link}?startgroup=play"


def miniapp_link(username: str, key: bytes, room_id: RoomId) -> str:
    """Return a signed link that opens a room in the Mini App."""
    return f"https://t.me/{username}?startapp={room_id}-{sign(key, 'room', room_id)}"
