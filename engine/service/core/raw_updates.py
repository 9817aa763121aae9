"""Finds the content, chat and sender of a Telegram update without parsing it.

The update may be raw, and then malformed, or sanitized.
"""

from collections.abc import Mapping
from typing import Any, Final

MINIAPP_GUESS: Final = "miniapp_guess"
"""Our own kind of update: a guess from the Mini App that waits."""
_GENERAL_TOPIC_ID: Final = 1

Location = tuple[int, int]
"""A Telegram chat ID and a thread ID, like ``ChatLocation.key``."""


def find_content(update: Mapping[str, Any]) -> dict[str, Any]:
    """Return the message, button press or Mini App guess of an update, or {} for other kinds."""
    return update.get("message") or update.get("callback_query") or update.get(MINIAPP_GUESS) or {}


def find_membership_change(update: Mapping[str, Any]) -> dict[str, Any]:
    """Return the change in the membership of a user or of the bot, or {} for other kinds."""
    return update.get("chat_member") or update.get("my_chat_member") or {}


def find_sender(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return the user or chat that has sent a message or another update, or {} if unknown.

    Anonymous admins and channels send as a chat, and have only a placeholder bot in ``from``.
    """
    return content.get("sender_chat") or content.get("from") or {}


def find_sender_id(content: Mapping[str, Any]) -> int | None:
    """Return the Telegram ID of ``find_sender``, or None if it is unknown."""
    try:
        return int(find_sender(content)["id"])
    except AttributeError, KeyError, TypeError, ValueError:
        return None


def find_thread_id(message: Mapping[str, Any]) -> int:
    """Return the forum topic of a Telegram message, or 0 for none or the General topic."""
    thread_id: int = message.get("message_thread_id", 0)  # also set for replies outside forums
    is_in_topic = message.get("is_topic_message") and thread_id != _GENERAL_TOPIC_ID
    return thread_id if is_in_topic else 0


def locate_update(update: Mapping[str, Any]) -> Location | None:
    """Return where an update from Telegram comes from, or None if it names no chat."""
    try:
        content = update.get("message") or update.get("callback_query", {}).get("message")
        content = content or find_membership_change(update)
        return int(content["chat"]["id"]), int(find_thread_id(content))
    except AttributeError, KeyError, TypeError, ValueError:
        return None


def find_chat_id(update: Mapping[str, Any]) -> int | None:
    """Return the chat of an update from Telegram, or None if it is unknown.

    A button press that names no chat counts as one in the private chat of its sender.
    """
    if location := locate_update(update):
        return location[0]
    return find_sender_id(update.get("callback_query", {}))
