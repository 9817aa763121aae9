"""Operators' actions and room filters, as values."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Literal

from engine.ids import ActionId, PlayerId

Values = Mapping[str, int | str | None]


class Verb(StrEnum):
    """The kind of an operator's action, as stored in the audit trail."""

    PAUSE = "pause"
    RESUME = "resume"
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
    """An operator's change, with the values before and after it.

    ``target`` is the ID of a room, ``plan NAME``, ``all rooms``, or names console links.
    ``player`` is set if a drain deleted only the guesses of this player.
    """

    verb: Verb
    target: str
    before: Values
    after: Values
    player: PlayerId | None = None


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """An audit trail entry. ``title`` is the room's current title, or None without a room."""

    id: ActionId
    at_ms: int
    operator: Operator
    action: Action
    title: str | None


RoomKind = Literal["all", "paused", "limited", "unreachable"]


@dataclass(frozen=True, slots=True)
class RoomFilter:
    """Selects the rooms that an operator wants to list.

    ``search`` is a room ID, Telegram's chat ID, or a case-insensitive part of a chat's title.
    """

    search: str = ""
    kind: RoomKind = "all"
