"""Queries for the rows of nights. A chat has at most one running night, and keeps one past night.

These rows are locked after the rounds, and before the schedule.
"""

from collections.abc import Collection
from typing import Final

import sqlalchemy as sa

from engine.game.nights import Night
from engine.ids import ChatId, NightId, RoomId
from engine.store.statements import Connection, insert_rows, is_in, replace_conflicts
from engine.store.tables import nights, rounds, standings

_IS_RUNNING: Final = nights.c.due_ms.is_not(None)
_SELECT: Final = sa.select(nights).where(is_in(nights.c.id, "ids"))
_SELECT_RUNNING: Final = sa.select(nights).where(is_in(nights.c.chat_id, "chat_ids"), _IS_RUNNING)
_LOCK_RUNNING: Final = _SELECT_RUNNING.with_for_update()
_SELECT_DUE: Final = (
    sa.select(nights)
    .where(nights.c.due_ms <= sa.bindparam("at_ms"))
    .order_by(sa.func.random())
    .limit(sa.bindparam("limit", type_=sa.Integer))
)


async def find(sql: Connection, night_id: NightId) -> Night | None:
    """Return a night, or None if it has been deleted."""
    (night,) = await find_each(sql, [night_id])
    return night


async def find_each(sql: Connection, night_ids: list[NightId]) -> list[Night | None]:
    """Like ``find``, for a batch of ``Database.read_batched``."""
    found = await sql.execute(_SELECT, {"ids": night_ids})
    by_id = {row.id: Night._make(row) for row in found}
    return [by_id.get(night_id) for night_id in night_ids]


async def find_running(sql: Connection, chat_ids: Collection[ChatId]) -> dict[ChatId, Night]:
    """Return the running night of each chat that has one."""
    found = await sql.execute(_SELECT_RUNNING, {"chat_ids": list(chat_ids)})
    return {row.chat_id: Night._make(row) for row in found}


async def find_running_in(sql: Connection, chat_id: ChatId) -> Night | None:
    """Return the running night of one chat, if it has one."""
    running = await find_running(sql, [chat_id])
    return running.get(chat_id)


async def lock_running(sql: Connection, chat_id: ChatId) -> Night | None:
    """Lock and return the running night of a chat, if it has one."""
    row = (await sql.execute(_LOCK_RUNNING, {"chat_ids": [chat_id]})).first()
    return None if row is None else Night._make(row)


async def find_due(sql: Connection, at_ms: int, limit: int) -> list[Night]:
    """Find the nights that are due, in random order, so that a delayed one starves no other."""
    found = await sql.execute(_SELECT_DUE, {"at_ms": at_ms, "limit": limit})
    return [Night._make(row) for row in found]


async def save(sql: Connection, night: Night) -> None:
    """Add a night, or overwrite a locked one."""
    await insert_rows(sql, nights, [night._asdict()], replace_conflicts)


async def wake(sql: Connection, room_ids: Collection[RoomId] | None) -> None:
    """Make the running nights of these rooms due immediately. None stands for all rooms."""
    change = sa.update(nights).where(_IS_RUNNING).values(due_ms=0)
    if room_ids is None:
        await sql.execute(change)
    else:
        await sql.execute(change.where(is_in(nights.c.room_id, "ids")), {"ids": list(room_ids)})


async def delete_past(sql: Connection, chat_id: ChatId) -> None:
    """Delete the nights of a chat, except for the last one that took place. None may be running."""
    is_of_night = (rounds.c.room_id == nights.c.room_id) & (rounds.c.night_id == nights.c.id)
    had_players = sa.select(standings).join(rounds).where(is_of_night).exists()
    took_place = nights.c.is_announced & (nights.c.is_scheduled | had_players)
    is_in_chat = nights.c.chat_id == chat_id
    newest = sa.select(nights.c.id).where(is_in_chat, took_place).order_by(nights.c.ends_ms.desc())
    kept_ids = (await sql.execute(newest.limit(1))).scalars().all()
    await sql.execute(sa.delete(nights).where(is_in_chat, nights.c.id.not_in(kept_ids)))


async def end_without_round(sql: Connection) -> None:
    """End every night whose room has no open round."""
    has_round = sa.exists().where(rounds.c.room_id == nights.c.room_id, rounds.c.ended_ms.is_(None))
    await sql.execute(sa.update(nights).where(_IS_RUNNING, ~has_round).values(due_ms=None))
