"""Extracts the kind, chat and sender from raw updates, avoiding the cost of full parsing."""

from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Final, Self

from bot.commands.parser import find_button, find_command, find_explicit_guess
from bot.commands.table import Button, Check
from bot.telegram.buttons import callback_data
from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.senders import REJECTION_FORMAT, is_automated
from engine import ids
from engine.game.messages import Rejection
from engine.game.model import ChatLocation
from engine.game.request_id import Press, RequestId, message_request_id
from engine.game.settings import Choice, MenuPage
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.raw_updates import (
    MINIAPP_GUESS,
    find_chat_id,
    find_content,
    find_membership_change,
    find_sender_id,
)

_MEMBERSHIP_FIELDS: Final = frozenset(
    {
        "left_chat_member",
        "new_chat_members",
        "migrate_from_chat_id",
        "migrate_to_chat_id",
        "new_chat_title",
    }
)


class UpdateKind(Enum):
    """What an update is, judging by its content alone."""

    CHATTER = auto()
    """Ordinary conversation. Only used to track how far the board has scrolled up."""
    GUESS = auto()
    """A text that may be a guess: plain, or with the guess command."""
    TAP = auto()
    """A press on the emoji keyboard."""
    MINIAPP_GUESS = auto()
    """A correct guess from the Mini App that waits in an urgent group."""
    TOAST = auto()
    """Any other button press that gets only a toast."""
    COMMAND = auto()
    """A command or button that anyone may use, and that gets a reply in the chat."""
    ADMIN_COMMAND = auto()
    """An admin-only command or button, such as /pause or /resume."""
    MEMBERSHIP = auto()
    """A membership change, a chat migration or a new chat title."""


_FOR_INTAKE: Final = (UpdateKind.GUESS, UpdateKind.TAP, UpdateKind.MINIAPP_GUESS)


@dataclass(frozen=True, slots=True, eq=False)
class Envelope:
    """A sanitized update with its routing information.

    ``content`` is the message, callback query or membership change within the update.
    ``tg_sender_id`` is a user or channel ID, or the chat ID if the update has no sender.
    """

    update: Json
    content: Json
    kind: UpdateKind
    tg_chat_id: int
    tg_sender_id: int

    @property
    def job_id(self) -> str:
        """The job ID, derived from the update ID so that a redelivery isn't queued twice."""
        return ids.brand(ids.UPDATE, self.update.get("update_id", 0))

    @property
    def urgent_job_id(self) -> str:
        """The job ID to use in the urgent group.

        It differs from ``job_id`` so that an admin command sent by a non-admin can be moved to the
        regular group without being treated as a duplicate.
        """
        return ids.brand(ids.UPDATE, ~self.update.get("update_id", 0))

    @property
    def request_id(self) -> RequestId:
        """The idempotency key of the message or button press."""
        if self.is_press:
            return Press(self.tg_sender_id, self.content.get("id", "")).request_id
        return message_request_id(self.tg_chat_id, self.content.get("message_id", 0))

    @property
    def metadata(self) -> UpdateMetadata:
        return UpdateMetadata.read(self.content)

    @property
    def is_press(self) -> bool:
        return "callback_query" in self.update

    @property
    def may_be_guess(self) -> bool:
        return self.kind is UpdateKind.GUESS

    @property
    def is_tap(self) -> bool:
        return self.kind is UpdateKind.TAP

    @property
    def is_for_intake(self) -> bool:
        """Whether this is a tap or a possible guess, unless it has already been rejected."""
        return self.kind in _FOR_INTAKE and not self.is_rejected

    @property
    def message(self) -> Json | None:
        """The content, or the message of a pressed button. None if there is no such message."""
        if self.kind is UpdateKind.MINIAPP_GUESS:
            return None
        return self.content.get("message") if self.is_press else self.content

    @property
    def is_rejected(self) -> bool:
        """Whether this is a guess that only waits for an explanation."""
        return self.metadata.rejection is not None

    @property
    def is_private(self) -> bool:
        return self.tg_chat_id > 0  # https://core.telegram.org/api/bots/ids

    @property
    def changes_round(self) -> bool:
        """Whether this is /newgame or /endgame, or a button with the same effect."""
        text = self.content.get("text", "")
        if isinstance(action := self.action, callback_data.RunCommand):
            text = action.text
        command = find_command(text)
        return command is not None and command.changes_round

    @property
    def adds_bot(self) -> bool:
        """Whether the bot was no member of the chat before this update."""
        change = self.update.get("my_chat_member")
        return change is not None and change["old_chat_member"]["status"] in {"left", "kicked"}

    @property
    def action(self) -> callback_data.Action | None:
        """What the pressed button does, or None for other updates and unknown buttons."""
        data = self.content.get("data")
        return callback_data.decode(data) if data else None

    def add_metadata(self, metadata: UpdateMetadata) -> Self:
        """Return a copy whose message or callback query also has the given metadata."""
        content = dict(self.content)
        metadata.add_to(content)
        key = "callback_query" if self.is_press else "message"
        return replace(self, update=self.update | {key: content}, content=content)

    def add_rejection(self, rejection: Rejection) -> Self:
        """Return a copy that tells the handler why this guess was rejected."""
        fields = REJECTION_FORMAT.dump_python(rejection, mode="json", exclude_defaults=True)
        return self.add_metadata(UpdateMetadata(rejection=fields))


def read_envelope(update: Json) -> Envelope:
    """Wrap a sanitized update in an ``Envelope``."""
    content = find_content(update) or find_membership_change(update)
    is_from_miniapp = MINIAPP_GUESS in update
    tg_chat_id = find_chat_id(update)
    if is_from_miniapp:
        tg_chat_id = ChatLocation(*content["location"]).tg_chat_id
    if tg_chat_id is None:  # malformed, or of an unknown type
        return Envelope(update, {}, UpdateKind.CHATTER, tg_chat_id=0, tg_sender_id=0)
    if "message" in update:
        kind = _classify_message(content)
    elif "callback_query" in update:
        kind = _classify_press(content, is_private=tg_chat_id > 0)
    elif is_from_miniapp:
        kind = UpdateKind.MINIAPP_GUESS
    else:
        kind = UpdateKind.MEMBERSHIP
    return Envelope(update, content, kind, tg_chat_id, find_sender_id(content) or tg_chat_id)


def _classify_press(query: Json, *, is_private: bool) -> UpdateKind:
    match callback_data.decode(query.get("data", "")):
        case action if isinstance(action, callback_data.Tap):
            return UpdateKind.TAP
        case MenuPage() | Choice():
            return UpdateKind.ADMIN_COMMAND
        case callback_data.RunCommand(text=text) if _is_for_admins(text):
            return UpdateKind.ADMIN_COMMAND
        case callback_data.RunCommand(text=text) if is_private or find_button(text) is Button.RUNS:
            return UpdateKind.COMMAND
        case _:
            return UpdateKind.TOAST


def _classify_message(message: Json) -> UpdateKind:
    if not _MEMBERSHIP_FIELDS.isdisjoint(message):
        return UpdateKind.MEMBERSHIP
    text = message.get("text")  # the sanitizer has removed it, unless it is a command or guess
    if not isinstance(text, str) or is_automated(message):
        return UpdateKind.CHATTER
    if not text.startswith("/") or find_explicit_guess(text) is not None:
        return UpdateKind.GUESS
    return UpdateKind.ADMIN_COMMAND if _is_for_admins(text) else UpdateKind.COMMAND


def _is_for_admins(text: str) -> bool:
    command = find_command(text)
    return command is not None and command.check is Check.ADMIN
