"""Operators' actions and room filters, as values."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Literal

from engine.ids import ActionId, PlayerId

Values = Mapping[str, int | str | None]


class Verb(StrEnum):
    PAUSE = "pause"
    RESUME = "resume"
    SET = "set"
    DRAIN = "drain"
    REDRIVE = "redrive"
    DELETE_DEAD = "delete dead"


@dataclass(frozen=True, slots=True)
class Operator:
    name: str
    tool: Literal["page", "terminal"]


@dataclass(frozen=True, slots=True)
class Action:
    """``target`` is the id of a room, ``plan NAME`` or ``all rooms``.

    ``player`` is set if a drain deleted only the guesses of this player.
    """

    verb: Verb
    target: str
    before: Values
    after: Values
    player: PlayerId | None = None


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """``title`` is the present title of the target's chat. It is None if there is no such room."""

    id: ActionId
    at_ms: int
    operator: Operator
    action: Action
    title: str | None


RoomKind = Literal["all", "paused", "limited", "unreachable"]


@dataclass(frozen=True, slots=True)
class RoomFilter:
    """``search`` is a part of a chat's title, in upper or lower case, or the id of a room."""

    search: str = ""
    kind: RoomKind = "all"
