"""Queries for pauses set by chat admins. ``rooms`` and ``chats`` have the same pause columns.

For crash safety, a pause ends in two steps. Lifting it clears ``paused_by_chat``, and after the
queue has been resumed, ``forget_end`` clears ``pause_ends_ms``. If the process crashes in between,
``find_due`` still returns the pause, so a worker resumes the queue.
"""

from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from engine.game.model import Pause
from engine.ids import ChatId, RoomId
from engine.store.statements import Connection
from engine.store.tables import chats, rooms

_DUE_AT_ONCE: Final = 0
"""The ``pause_ends_ms`` value for a pause that was ended early, so it is treated as expired."""


class PauseScope(NamedTuple):
    """The target of a pause: a single room, or all topics in the chat if ``room_id`` is None."""

    chat_id: ChatId
    room_id: RoomId | None

    @property
    def table(self) -> sa.Table:
        return chats if self.room_id is None else rooms


async def _update(sql: Connection, scope: PauseScope, *conditions: Any, **values: Any) -> bool:
    """Update the room or chat row. Return False if it doesn't match the conditions."""
    table = scope.table
    row_id = scope.room_id or scope.chat_id
    change = sa.update(table).where(table.c.id == row_id, *conditions).values(values)
    updated = await sql.execute(change.returning(table.c.id))
    return updated.first() is not None


async def save(sql: Connection, scope: PauseScope, pause: Pause) -> None:
    """Start a pause, or overwrite the admin and end time of an existing one."""
    await _update(
        sql, scope, paused_by_chat=True, paused_by_id=pause.admin_id, pause_ends_ms=pause.ends_ms
    )


async def has_paused_room(sql: Connection, chat_id: ChatId) -> bool:
    """Return whether an admin has paused any individual room in a chat."""
    query = sa.select(rooms.c.id).where(rooms.c.chat_id == chat_id, rooms.c.paused_by_chat).limit(1)
    return (await sql.execute(query)).first() is not None


async def lift_early(sql: Connection, scope: PauseScope) -> None:
    """End a pause early, and mark it as expired so that the queue gets resumed."""
    is_paused = scope.table.c.paused_by_chat
    await _update(
        sql, scope, is_paused, paused_by_chat=False, paused_by_id=None, pause_ends_ms=_DUE_AT_ONCE
    )


_NOW: Final = sa.bindparam("now_ms", type_=rooms.c.pause_ends_ms.type)
_DUE: Final = sa.union_all(
    sa.select(rooms.c.chat_id, rooms.c.id, rooms.c.pause_ends_ms).where(
        rooms.c.pause_ends_ms <= _NOW
    ),
    sa.select(chats.c.id, sa.null(), chats.c.pause_ends_ms).where(chats.c.pause_ends_ms <= _NOW),
).subquery()
_SELECT_DUE: Final = (
    sa.select(_DUE, chats.c.tg_chat_id)
    .join(chats, chats.c.id == _DUE.c.chat_id)
    .order_by(_DUE.c.pause_ends_ms)
    .limit(sa.bindparam("limit", type_=sa.Integer))
)
_SELECT_DUE_IN_CHAT: Final = _SELECT_DUE.where(chats.c.id == sa.bindparam("chat_id"))


class DuePause(NamedTuple):
    """A pause whose time is up, with the ID of its Telegram chat."""

    scope: PauseScope
    ends_ms: int
    tg_chat_id: int


async def find_due(
    sql: Connection, now_ms: int, limit: int, chat_id: ChatId | None = None
) -> list[DuePause]:
    """Find the expired pauses of one chat or of all, in the order of their ends.

    This includes lifted ones that ``pauses.forget_end`` has not cleared yet.
    """
    query = _SELECT_DUE if chat_id is None else _SELECT_DUE_IN_CHAT
    found = await sql.execute(query, {"now_ms": now_ms, "limit": limit, "chat_id": chat_id})
    return [
        DuePause(PauseScope(row.chat_id, row.id), row.pause_ends_ms, row.tg_chat_id)
        for row in found
    ]


async def lift_due(sql: Connection, scope: PauseScope, now_ms: int) -> bool:
    """Lift an expired pause. Return False if it was already lifted or has been extended."""
    columns = scope.table.c
    is_due = columns.paused_by_chat & (columns.pause_ends_ms <= now_ms)
    return await _update(sql, scope, is_due, paused_by_chat=False, paused_by_id=None)


async def forget_end(sql: Connection, scope: PauseScope) -> None:
    """Clear the end time of a lifted pause, unless a new pause has started since."""
    await _update(sql, scope, ~scope.table.c.paused_by_chat, pause_ends_ms=None)
