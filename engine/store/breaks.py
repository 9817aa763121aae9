"""Queries for the breaks between two rounds of a game night.

A row exists only while a room is in a break. Whoever deletes it starts the next round or ends the
night, in the same transaction, so that happens once. These rows are locked after the rounds.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

import sqlalchemy as sa

from engine.ids import ChatId, RoomId, RoundId
from engine.store.statements import Connection, insert_rows, is_in, replace_conflicts
from engine.store.tables import breaks, rooms


class Break(NamedTuple):
    """The time before the next round of a game night. Times are ``QueueClock.now_ms`` values.

    Attributes:
        night_id: The ID of the first round of the night.
        due_ms: When the next round starts.
        paused_ms: When the current pause began, or None if the room isn't paused.
    """

    room_id: RoomId
    night_id: RoundId
    due_ms: int
    night_ends_ms: int
    paused_ms: int | None


_SELECT_IN_ROOMS: Final = sa.select(breaks).where(is_in(breaks.c.room_id, "room_ids"))
_SELECT_ROOMS_OF_CHAT: Final = (
    sa.select(breaks.c.room_id).join(rooms).where(rooms.c.chat_id == sa.bindparam("chat_id"))
)
_SELECT_DUE: Final = (
    sa.select(breaks)
    .where(breaks.c.due_ms <= sa.bindparam("now_ms"), breaks.c.paused_ms.is_(None))
    .order_by(sa.func.random())
    .limit(sa.bindparam("limit", type_=sa.Integer))
)
_SELECT_ANY: Final = sa.select(breaks.c.room_id).limit(1)
_TAKE: Final = sa.delete(breaks).where(breaks.c.room_id == sa.bindparam("id")).returning(*breaks.c)


async def save(sql: Connection, break_: Break) -> None:
    """Start or change a break."""
    await insert_rows(sql, breaks, [break_._asdict()], replace_conflicts)


async def list_in_rooms(sql: Connection, room_ids: Collection[RoomId]) -> list[Break]:
    """List the breaks of those rooms that are in one."""
    found = await sql.execute(_SELECT_IN_ROOMS, {"room_ids": list(room_ids)})
    return [Break._make(row) for row in found]


async def find_rooms(sql: Connection, chat_id: ChatId) -> list[RoomId]:
    """Find the rooms of a chat that are in a break."""
    return list((await sql.execute(_SELECT_ROOMS_OF_CHAT, {"chat_id": chat_id})).scalars())


async def has_any(sql: Connection) -> bool:
    """Return whether any room is in a break, even a paused one."""
    return (await sql.execute(_SELECT_ANY)).first() is not None


async def find_due(sql: Connection, now_ms: int, limit: int) -> list[Break]:
    """Find the breaks that are over, in random order, so that a delayed one starves no other."""
    found = await sql.execute(_SELECT_DUE, {"now_ms": now_ms, "limit": limit})
    return [Break._make(row) for row in found]


async def take(sql: Connection, room_id: RoomId) -> Break | None:
    """Delete and return the break of a locked room, if it is in one."""
    row = (await sql.execute(_TAKE, {"id": room_id})).first()
    return None if row is None else Break._make(row)


async def delete_all(sql: Connection) -> None:
    """End every game night that is in a break, without a message."""
    await sql.execute(sa.delete(breaks))
