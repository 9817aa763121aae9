"""Value types for operator actions and room filters."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Literal

from engine.ids import ActionId, PlayerId

Values = Mapping[str, int | str | None]
PRIVATE_CHAT_TITLE: Final = "private chat"
"""What operators see instead of the empty title of a private chat."""
SUPERGROUP_OFFSET: Final = 1_000_000_000_000
"""The offset between a supergroup's chat ID and its ID in links and exports."""


def list_group_ids(number: int) -> tuple[int, int]:
    """Return the chat IDs of the basic group and the supergroup that a number may stand for.

    Exports and links omit the prefix ``-`` or ``-100``: https://core.telegram.org/api/bots/ids
    """
    return -abs(number), -abs(number) - SUPERGROUP_OFFSET


def name_chat(tg_chat_id: int) -> str:
    """Return the ``Action.target`` for a group whose room was deleted when it was unblocked."""
    return f"chat {tg_chat_id}"


class ActionType(StrEnum):
    """The type of an operator action, as stored in the audit trail."""

    PAUSE = "pause"
    RESUME = "resume"
    BLOCK = "block"
    UNBLOCK = "unblock"
    SET = "set"
    DRAIN = "drain"
    REDRIVE = "redrive"
    DELETE_DEAD = "delete dead"
    REVOKE = "revoke"


@dataclass(frozen=True, slots=True)
class Operator:
    """The person who took an action, and the tool that they used."""

    name: str
    tool: Literal["console", "terminal"]


@dataclass(frozen=True, slots=True)
class Action:
    """A change made by an operator, with the old and new values.

    ``target`` is a room ID, ``chat ID``, ``plan NAME``, ``all rooms`` or a description of console
    login links. ``player`` is set if a drain was limited to one player's guesses. The field names
    are the keys in ``codemojex history --json``.
    """

    target: str
    before: Values
    after: Values
    verb: ActionType
    player: PlayerId | None = None


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """An audit trail entry. ``title`` and ``thread_id`` describe the target room, if any."""

    id: ActionId
    at_ms: int
    operator: Operator
    action: Action
    title: str | None
    thread_id: int | None


RoomKind = Literal["all", "paused", "limited", "blocked", "unreachable"]


@dataclass(frozen=True, slots=True)
class RoomFilter:
    """Filter criteria for listing rooms.

    ``search`` matches the start of a room ID, a Telegram chat ID, or a title that contains each of
    its words, either as stored or as displayed. Case, accents and styling don't matter.
    """

    search: str = ""
    kind: RoomKind = "all"
