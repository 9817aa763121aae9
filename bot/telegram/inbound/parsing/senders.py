"""Reads who has sent an update and where, and builds its ``Request``."""

from typing import Final

from pydantic import TypeAdapter
from telegram.constants import ChatID, ChatType

from bot.commands.parser import find_explicit_guess
from bot.telegram.client.api import Json
from bot.texts.names import clean_name
from bot.texts.translations import find_language
from engine.game.messages import Rejection
from engine.game.model import Account, ChatLocation, Room
from engine.game.request_id import Press, message_request_id
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.raw_updates import find_sender, find_thread_id
from engine.service.core.requests import Request
from engine.service.play.validation import TypedText

REJECTION_FORMAT: Final = TypeAdapter(Rejection)


def is_automated(message: Json) -> bool:
    """Return whether a message is from a bot or from Telegram itself, neither of which can play."""
    sender = find_sender(message)
    is_from_telegram = sender.get("id", ChatID.SERVICE_CHAT) == ChatID.SERVICE_CHAT
    return bool(is_from_telegram or sender.get("is_bot") or message.get("is_automatic_forward"))


def read_author(message: Json) -> Account | None:
    """Return the user who wrote a message, or None if it is automated or was sent as a chat."""
    if "sender_chat" in message or is_automated(message):
        return None
    return read_account(message["from"])


def read_account(user: Json) -> Account:
    """Convert a Telegram user to an ``Account`` with a sanitized display name."""
    return Account(user["id"], clean_name(user["first_name"], user.get("last_name"), user["id"]))


def read_request(message: Json, language: str | None) -> Request:
    """Build the request of a message that isn't automated.

    This works on raw JSON because ``Message.de_json`` would double the CPU cost of a guess.
    """
    location = locate_message(message)
    account = read_author(message)
    replied = message.get("reply_to_message", {})
    metadata = UpdateMetadata.read(message)
    rejection = metadata.rejection
    return Request(
        location,
        account,
        message_request_id(location.tg_chat_id, message["message_id"]),
        language,
        is_channel=account is None and find_sender(message)["id"] != location.tg_chat_id,
        received_ms=metadata.received_ms,
        channel_post_id=replied["message_id"] if replied.get("is_automatic_forward") else None,
        sent_ms=metadata.sent_ms,
        rejection=REJECTION_FORMAT.validate_python(rejection) if rejection else None,
        has_waited=metadata.is_waiting,
    )


def read_press(
    query: Json, location: ChatLocation, account: Account | None, language: str
) -> Request:
    """Build the request of a button press."""
    request_id = Press(query["from"]["id"], query["id"]).request_id
    metadata = UpdateMetadata.read(query)
    return Request(
        location,
        account,
        request_id,
        language,
        received_ms=metadata.received_ms,
        sent_ms=metadata.sent_ms,
    )


def read_typed_text(message: Json) -> TypedText:
    """Read a message that may be a guess."""
    language = None  # a group has its own
    language_code = message.get("from", {}).get("language_code")
    if language_code is not None and message["chat"]["type"] == ChatType.PRIVATE:
        language = find_language(language_code)
    request = read_request(message, language)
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
