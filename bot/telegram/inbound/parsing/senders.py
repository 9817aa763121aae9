"""Extracts the sender, chat and topic from Telegram messages."""

from dataclasses import replace

from telegram import User
from telegram.constants import ChatID, ChatType

from bot.command_parser import find_explicit_guess
from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.envelopes import read_rejection
from bot.texts.names import clean_name
from bot.texts.translations import find_language
from engine.game.model import Account, ChatLocation, Room
from engine.game.request_id import message_request_id
from engine.service.core.requests import Request
from engine.service.core.traffic import find_thread_id
from engine.service.core.updates import RECEIVED, SENT, WAITS
from engine.service.play.validation import TypedText


def read_request(message: Json) -> Request | None:
    """Build a ``Request`` from a message, or return None for bots and automatic forwards.

    ``account`` is None for anonymous admins and channels. This works on raw JSON because
    ``Message.de_json`` would double the CPU cost of a guess.
    """
    sender_chat = message.get("sender_chat")
    account = None if sender_chat else read_author(message)
    if message.get("is_automatic_forward") or not (account or sender_chat):
        return None
    location = locate_message(message)
    replied = message.get("reply_to_message", {})
    return Request(
        location,
        account,
        message_request_id(location.tg_chat_id, message["message_id"]),
        is_channel=sender_chat is not None and sender_chat["id"] != location.tg_chat_id,
        received_ms=message.get(RECEIVED),
        channel_post_id=replied["message_id"] if replied.get("is_automatic_forward") else None,
        sent_ms=message.get(SENT),
        rejection=read_rejection(message),
        has_waited=WAITS in message,
    )


def read_typed_text(message: Json) -> TypedText | None:
    """Build a ``TypedText`` from a message, or return None for bots and automatic forwards."""
    request = read_request(message)
    if request is None:
        return None
    language_code = message["from"].get("language_code")
    if request.location.is_private and language_code is not None:  # a group has its own language
        request = replace(request, language=find_language(language_code))
    explicit_guess = find_explicit_guess(message["text"])
    if explicit_guess is not None:
        return TypedText(request, explicit_guess, is_explicit=True)
    return TypedText(request, message["text"], is_explicit=False)


def locate_message(message: Json) -> ChatLocation:
    """Return the chat and topic of a message. The General topic is treated as the main chat."""
    chat = message["chat"]
    return ChatLocation(
        tg_chat_id=chat["id"],
        thread_id=find_thread_id(message),
        title=chat.get("title", ""),
        is_private=chat["type"] == ChatType.PRIVATE,
        has_topics=bool(chat.get("is_forum")),
    )


def choose_location(pressed: ChatLocation | None, room: Room | None) -> ChatLocation | None:
    """Locate a button on an old message, for which Telegram omits the topic or even the chat.

    ``pressed`` is what Telegram reports, and ``room`` is the one that the callback data names.
    """
    if room is not None and (pressed is None or pressed.tg_chat_id == room.tg_chat_id):
        return room.location
    return pressed


def read_author(message: Json) -> Account | None:
    """Return the author of a message, or None for bots and Telegram's service account.

    Messages from anonymous admins and channels have a placeholder bot as their author.
    """
    user = message.get("from")
    if user is None or user["is_bot"] or user["id"] == ChatID.SERVICE_CHAT:
        return None
    return read_account(user)


def read_account(user: Json) -> Account:
    """Like ``to_account``, for raw JSON."""
    return Account(user["id"], clean_name(user["first_name"], user.get("last_name"), user["id"]))


def to_account(user: User) -> Account:
    """Convert a Telegram user to an ``Account`` with a sanitized display name."""
    return Account(user.id, clean_name(user.first_name, user.last_name, user.id))
