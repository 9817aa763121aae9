"""Strips updates down to an allowlist of fields before they are stored or handled.

A group message keeps its text only if ``sanitize_input`` finds a command or a possible guess in it.
Handlers only see the fields listed here. If you add personal data, update ``/privacy`` too. The
fields are described at https://core.telegram.org/bots/api#update.
"""

from collections.abc import Iterable
from itertools import chain
from typing import Final

import structlog
from telegram.constants import ChatType, MessageAttachmentType

from bot.commands.parser import find_command, sanitize_input
from bot.telegram.buttons import callback_data
from bot.telegram.client.api import Json
from engine.game.parsing import OMITTED
from engine.service.core.queues.update_metadata import UpdateMetadata

ALLOWED_UPDATES: Final = ("message", "callback_query", "my_chat_member", "chat_member")
"""The kinds of update that we ask Telegram for. ``sanitize_update`` keeps no others."""
_MESSAGE_NUMBERS: Final = (
    "message_id",
    "date",
    "message_thread_id",
    "is_topic_message",
    "is_automatic_forward",
    "migrate_from_chat_id",
    "migrate_to_chat_id",
)
_ATTACHMENTS: Final = frozenset(kind.value for kind in MessageAttachmentType)

_log = structlog.get_logger(__name__)


def sanitize_update(update: Json, bot_username: str) -> Json:
    """Return a copy with only the allowed fields, or just the ID if unknown or malformed."""
    sanitized = _pick_numbers(update, ["update_id"])
    try:
        match update:
            case {"message": message}:
                sanitized["message"] = _sanitize_message(message, bot_username)
            case {"callback_query": query}:
                sanitized["callback_query"] = _sanitize_press(query)
            case {"my_chat_member": change}:
                sanitized["my_chat_member"] = _sanitize_membership(change)
            case {"chat_member": change}:
                sanitized["chat_member"] = _sanitize_membership(change)
    except Exception:  # noqa: BLE001 - Telegram would redeliver the update forever
        _log.exception("unreadable_update", update_id=sanitized.get("update_id"))
    return sanitized


def _sanitize_message(message: Json, bot_username: str) -> Json:
    sanitized = _keep_location(message) | _pick(message, "new_chat_title")
    if "left_chat_member" in message:
        sanitized["left_chat_member"] = _keep_account(message["left_chat_member"])
    if "new_chat_members" in message:
        sanitized["new_chat_members"] = [
            _keep_account(user) for user in message["new_chat_members"]
        ]
    text = _sanitize_text(message, bot_username)
    if text is None:
        return sanitized
    sanitized["text"] = text
    sanitized["chat"] |= _pick(message["chat"], "title")
    sanitized |= _keep_sender(message)
    if text != OMITTED and "from" in message:
        sanitized["from"] = _keep_player(message["from"])
    replied = message.get("reply_to_message")
    if replied and (text.startswith("/") or replied.get("is_automatic_forward")):
        sanitized["reply_to_message"] = _sanitize_replied(replied, text)
    return sanitized


def _sanitize_replied(replied: Json, text: str) -> Json:
    """Sanitize a replied-to message, keeping its author only if the command needs it."""
    command = find_command(text)
    sanitized = _keep_location(replied)
    is_real_reply = "forum_topic_created" not in replied  # topic messages are implicit replies
    if command and command.reads_reply and is_real_reply and "from" in replied:
        author = replied["from"]
        sanitized["from"] = _keep_account(author) | _pick(author, "first_name", "last_name")
    return sanitized


def _sanitize_text(message: Json, bot_username: str) -> str | None:
    """Return the sanitized message text, or None if the message is unrelated to the game."""
    is_private = message["chat"]["type"] == ChatType.PRIVATE
    if "text" in message:
        return sanitize_input(message["text"], bot_username, is_private=is_private)
    if is_private and not _ATTACHMENTS.isdisjoint(message):  # attachments also get a reply
        return OMITTED
    return None


def _sanitize_press(query: Json) -> Json:
    sanitized = {"id": query["id"], "from": _keep_player(query["from"]), "chat_instance": ""}
    if _may_be_genuine(query):
        sanitized["data"] = query["data"]
    if "message" in query:
        sanitized["message"] = _keep_location(query["message"])
        sanitized["message"]["chat"] |= _pick(query["message"]["chat"], "title")
        # Callback data can be forged for any message with buttons. Handlers delete outdated boards,
        # so verify that this message really is a board.
        if _is_on_board(query):
            UpdateMetadata(is_on_board=True).add_to(sanitized)
        elif replied := query["message"].get("reply_to_message"):  # it may be a channel post
            sanitized["message"]["reply_to_message"] = _keep_location(replied)
    return sanitized


def _may_be_genuine(query: Json) -> bool:
    # Inline messages have no chat, and ours only have URL buttons. Any callback data from them is
    # forged and could target any room.
    if "inline_message_id" in query:
        return False
    action = callback_data.decode(query.get("data", ""))
    if isinstance(action, callback_data.MenuAction):  # forged menu data could edit any message
        return _is_menu(query.get("message", {}))
    return action is not None


def _is_on_board(query: Json) -> bool:
    """Return whether the message is a board and actually contains the pressed button."""
    rows = query["message"].get("reply_markup", {}).get("inline_keyboard", [])
    buttons = [button.get("callback_data", "") for button in chain.from_iterable(rows)]
    if query.get("data") not in buttons:
        return False
    match callback_data.decode(buttons[0]):
        case callback_data.AddEmoji() | callback_data.RunCommand(text=callback_data.RESUME):
            return True
        case _:
            return False


def _is_menu(message: Json) -> bool:
    rows = message.get("reply_markup", {}).get("inline_keyboard")
    if not rows:
        return False
    last_action = callback_data.decode(rows[-1][-1].get("callback_data", ""))
    return isinstance(last_action, callback_data.MenuAction)


def _sanitize_membership(change: Json) -> Json:
    sanitized = _keep_location(change) | _keep_sender(change)
    sanitized["chat"] |= _pick(change["chat"], "title")
    for field in ("old_chat_member", "new_chat_member"):
        member = change[field]
        rights = _pick_numbers(member, member.keys())
        sanitized[field] = rights | {
            "status": member["status"],
            "user": _keep_account(member["user"]),
        }
    return sanitized


def _keep_location(message: Json) -> Json:
    return _pick_numbers(message, _MESSAGE_NUMBERS) | {"chat": _keep_chat(message["chat"])}


def _keep_chat(chat: Json) -> Json:
    return _pick_numbers(chat, ["id", "is_forum"]) | _pick(chat, "type")


def _keep_sender(message: Json) -> Json:
    """Keep the sender's ID and language, and drop their name."""
    sender = {}
    if "from" in message:
        sender["from"] = _keep_account(message["from"]) | _pick(message["from"], "language_code")
    if "sender_chat" in message:
        sender["sender_chat"] = _keep_chat(message["sender_chat"])
    return sender


def _keep_player(user: Json) -> Json:
    return _keep_account(user) | _pick(user, "first_name", "last_name", "language_code")


def _keep_account(user: Json) -> Json:
    """Keep only ``id`` and ``is_bot``. python-telegram-bot requires a ``first_name`` key."""
    return _pick_numbers(user, ["id", "is_bot"]) | {"first_name": ""}


def _pick(source: Json, *fields: str) -> Json:
    return {field: source[field] for field in fields if field in source}


def _pick_numbers(source: Json, fields: Iterable[str]) -> Json:
    """Copy the fields that are integers or booleans."""
    return {field: source[field] for field in fields if isinstance(source.get(field), int)}
