"""Pauses by chat admins. ``rooms`` and ``chats`` store them in columns of the same names.

A pause ends in two steps. First it is lifted, which clears ``paused_by_chat``. Once its queue is
resumed, ``forget_end`` clears ``pause_ends_ms``. In between the pause is still due, so a worker
resumes the queue if this process dies.
"""

from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from engine.game.model import Pause
from engine.ids import ChatId, RoomId
from engine.store.statements import Connection
from engine.store.tables import chats, rooms

_DUE_AT_ONCE: Final = 0
"""The ``pause_ends_ms`` of a pause that was lifted early. It is always in the past."""


class PauseScope(NamedTuple):
    """What is paused: a room, or without a ``room`` all topics of the chat."""

    chat: ChatId
    room: RoomId | None

    @property
    def table(self) -> sa.Table:
        return chats if self.room is None else rooms


async def _update(sql: Connection, scope: PauseScope, *conditions: Any, **values: Any) -> bool:
    """Update a scope's row. Return False if it doesn't meet the conditions."""
    table = scope.table
    row_id = scope.room or scope.chat
    change = sa.update(table).where(table.c.id == row_id, *conditions).values(values)
    updated = await sql.execute(change.returning(table.c.id))
    return updated.first() is not None


async def save(sql: Connection, scope: PauseScope, pause: Pause) -> None:
    """Start a pause, or replace the admin and the end of the scope's current one."""
    await _update(
        sql, scope, paused_by_chat=True, paused_by=pause.admin, pause_ends_ms=pause.ends_ms
    )


async def has_paused_room(sql: Connection, chat: ChatId) -> bool:
    """Whether any room of a chat has a pause of its own."""
    query = sa.select(rooms.c.id).where(rooms.c.chat == chat, rooms.c.paused_by_chat).limit(1)
    return (await sql.execute(query)).first() is not None


async def lift_early(sql: Connection, scope: PauseScope) -> None:
    """Lift a pause before its end, and make it due."""
    is_paused = scope.table.c.paused_by_chat
    await _update(
        sql, scope, is_paused, paused_by_chat=False, paused_by=None, pause_ends_ms=_DUE_AT_ONCE
    )


_NOW: Final = sa.bindparam("now_ms", type_=rooms.c.pause_ends_ms.type)
_SELECT_DUE: Final = sa.union_all(
    sa.select(rooms.c.chat, rooms.c.id).where(rooms.c.pause_ends_ms <= _NOW),
    sa.select(chats.c.id, sa.null()).where(chats.c.pause_ends_ms <= _NOW),
).limit(sa.bindparam("limit", type_=sa.Integer))


async def find_due(sql: Connection, now_ms: int, limit: int) -> list[PauseScope]:
    """Find pauses that are over. A lifted pause stays due until ``pauses.forget_end``."""
    found = await sql.execute(_SELECT_DUE, {"now_ms": now_ms, "limit": limit})
    return [PauseScope._make(row) for row in found]


async def lift_due(sql: Connection, scope: PauseScope, now_ms: int) -> bool:
    """Lift a pause whose time is up. Return False if it was lifted or extended meanwhile."""
    columns = scope.table.c
    is_due = columns.paused_by_chat & (columns.pause_ends_ms <= now_ms)
    return await _update(sql, scope, is_due, paused_by_chat=False, paused_by=None)


async def forget_end(sql: Connection, scope: PauseScope) -> None:
    """Stop a lifted pause from being due. Do nothing if the scope was paused again meanwhile."""
    await _update(sql, scope, ~scope.table.c.paused_by_chat, pause_ends_ms=None)
