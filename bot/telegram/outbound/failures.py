"""Classifies Bot API errors, most of which can only be distinguished by their message text."""

from collections.abc import Sequence
from typing import Final

from telegram.error import BadRequest, ChatMigrated, Forbidden, InvalidToken, TelegramError

from bot.telegram.client import api
from engine.game.messages import OutgoingMessage
from engine.service.workers.messenger import (
    ChatGone,
    ChatMoved,
    DeliveryResult,
    Postponed,
    Undeliverable,
)

_NO_RIGHTS: Final = (
    "rights to send",
    "need administrator rights",
    "chat_restricted",
    "chat_write_forbidden",
    "chat_send_plain_forbidden",
)
"""Lowercase fragments of the errors that mean the bot is in a chat, but may not write there."""
_CHAT_GONE: Final = (
    *_NO_RIGHTS,
    "chat not found",
    "chat was deactivated",
    "peer_id_invalid",
    "channel_private",
)
_TOPIC_DELETED: Final = ("thread not found", "topic_deleted")
_TOPIC_GONE: Final = (*_TOPIC_DELETED, "topic_closed")
_MESSAGE_GONE: Final = ("message to edit not found", "can't be edited", "message_id_invalid")


def classify(error: TelegramError, messages: Sequence[OutgoingMessage]) -> DeliveryResult | None:
    """Map a Bot API error to a delivery result, or None if the messages may have been sent.

    Raises:
        BadRequest: If Telegram rejected the message content.
    """
    match error:
        case ChatMigrated():
            return ChatMoved(error.new_chat_id)
        case Forbidden():
            return ChatGone(error.message, is_removed=not _has_any(error, _NO_RIGHTS))
        case InvalidToken():
            return Postponed(30_000, "Telegram rejected the bot token")
        case BadRequest() if _has_any(error, _CHAT_GONE):
            return ChatGone(error.message, is_removed=not _has_any(error, _NO_RIGHTS))
        case BadRequest() if _has_any(error, _TOPIC_GONE):
            is_deleted = _has_any(error, _TOPIC_DELETED)
            return Undeliverable(
                messages, error.message, is_deleted, is_topic_closed=not is_deleted
            )
        case BadRequest():  # indicates a bug in our request
            raise error
    if _got_no_response(error):
        return None
    return Postponed(2_000, error.message)


def is_content_rejected(error: TelegramError) -> bool:
    """Return whether the error is a ``BadRequest`` not caused by an unavailable chat or topic."""
    return isinstance(error, BadRequest) and not _has_any(error, _TOPIC_GONE + _CHAT_GONE)


def is_message_gone(error: BadRequest) -> bool:
    """Return whether an edit failed because its message is missing or can't be edited."""
    return _has_any(error, _MESSAGE_GONE)


def is_unmodified(error: BadRequest) -> bool:
    """Return whether an edit failed only because the message already has this content."""
    return _has_any(error, ("not modified",))


def _got_no_response(error: TelegramError) -> bool:
    """Return whether the call got no response, in which case it may still have succeeded."""
    if isinstance(error, api.NotSentError):
        return False
    if isinstance(error, api.NoResponseError):
        return True
    return error.__cause__ is not None or _has_any(error, ("gateway time",))


def _has_any(error: TelegramError, parts: Sequence[str]) -> bool:
    return any(part in error.message.lower() for part in parts)
