"""Queries for the schedule of game nights. Its rows come last in the lock order."""

from collections.abc import Collection
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from engine.game.days import DAY_MS
from engine.game.messages import NextNight
from engine.game.model import Room
from engine.game.nights import NightTime
from engine.ids import ChatId
from engine.store.statements import Connection, insert_rows, is_in, replace_conflicts, select_due
from engine.store.tables import chats, game_nights

_MAX_DELAY_MS: Final = 30 * 60_000
_HORIZON_MS: Final = 8 * DAY_MS
"""A later ``due_ms`` can only come from an incorrect system clock, so it is treated as due."""


class Schedule(NamedTuple):
    """The schedule of a group, with the topic in which it was set."""

    chat_id: ChatId
    tg_chat_id: int
    thread_id: int
    time: NightTime
    time_zone: str
    due_ms: int
    idle_count: int

    def find_start_ms(self, now_ms: int) -> int | None:
        """Return the time of the night to start now. Return None if it is too late, or done."""
        from_ms = max(self.due_ms, now_ms - _MAX_DELAY_MS)
        starts_ms = self.time.find_next_ms(from_ms, self.time_zone)
        return starts_ms if starts_ms <= now_ms else None

    def is_for(self, room: Room) -> bool:
        """Return whether the nights take place in a room of this chat, unless its topic is gone."""
        thread_id = self.thread_id if room.only_thread_id is None else room.only_thread_id
        return not room.has_topics or room.thread_id == thread_id

    def find_next_ms(self, now_ms: int) -> int:
        """Return the time of the first night after ``now_ms``."""
        return self.time.find_next_ms(now_ms + 1, self.time_zone)


_SELECT: Final = sa.select(
    game_nights,
    chats.c.tg_chat_id,
    chats.c.time_zone,
).join(chats)
_SELECT_OF_CHAT: Final = _SELECT.where(game_nights.c.chat_id == sa.bindparam("chat_id"))
_LOCK: Final = _SELECT_OF_CHAT.with_for_update(of=game_nights)
_SELECT_UNSKIPPED: Final = _SELECT.where(~is_in(game_nights.c.chat_id, "skipped_ids"))
_SELECT_DUE: Final = select_due(_SELECT_UNSKIPPED, game_nights.c.due_ms)
_UPDATE: Final = sa.update(game_nights).where(game_nights.c.chat_id == sa.bindparam("of_chat"))


def _build_schedule(row: sa.Row[Any]) -> Schedule:
    time = NightTime(row.weekday, row.hour)
    return Schedule(
        row.chat_id, row.tg_chat_id, row.thread_id, time, row.time_zone, row.due_ms, row.idle_count
    )


async def find(sql: Connection, chat_id: ChatId) -> Schedule | None:
    """Return the schedule of a group, or None if its game night is off."""
    row = (await sql.execute(_SELECT_OF_CHAT, {"chat_id": chat_id})).first()
    return None if row is None else _build_schedule(row)


async def find_many(sql: Connection, chat_ids: Collection[ChatId]) -> dict[ChatId, Schedule]:
    """Return the schedule of each of these groups whose game night is on."""
    query = _SELECT.where(is_in(game_nights.c.chat_id, "ids"))
    found = await sql.execute(query, {"ids": list(chat_ids)})
    return {row.chat_id: _build_schedule(row) for row in found}


async def describe_next(sql: Connection, chat_id: ChatId, now_ms: int) -> NextNight | None:
    """Describe the first night of a group after ``now_ms``, unless its game night is off."""
    schedule = await find(sql, chat_id)
    return schedule.time.describe_next(now_ms, schedule.time_zone) if schedule else None


async def lock(sql: Connection, chat_id: ChatId) -> Schedule | None:
    """Like ``find``, but lock the row until the transaction ends."""
    row = (await sql.execute(_LOCK, {"chat_id": chat_id})).first()
    return None if row is None else _build_schedule(row)


async def find_due(
    sql: Connection, now_ms: int, limit: int, skipped_ids: Collection[ChatId] = ()
) -> list[Schedule]:
    """Find the nights that must be started or skipped, the most overdue first."""
    parameters: dict[str, object] = {
        "now_ms": now_ms,
        "horizon_ms": now_ms + _HORIZON_MS,
        "limit": limit,
    }
    parameters |= {"skipped_ids": list(skipped_ids)}
    return [_build_schedule(row) for row in await sql.execute(_SELECT_DUE, parameters)]


async def save(sql: Connection, room: Room, time: NightTime, due_ms: int) -> None:
    """Turn game night on in a room, or move it there."""
    row = {"chat_id": room.chat_id, "thread_id": room.thread_id, "due_ms": due_ms, "idle_count": 0}
    await insert_rows(sql, game_nights, [row | time._asdict()], replace_conflicts)


async def schedule_next(sql: Connection, chat_id: ChatId, now_ms: int) -> Schedule | None:
    """Make the first night after ``now_ms`` the due one. Return the schedule from before."""
    schedule = await lock(sql, chat_id)
    if schedule is not None:
        await update(sql, chat_id, due_ms=schedule.find_next_ms(now_ms))
    return schedule


async def update(sql: Connection, chat_id: ChatId, **columns: int) -> None:
    """Update the schedule of a group. Does nothing if its game night is off."""
    await sql.execute(_UPDATE, {"of_chat": chat_id, **columns})


async def delete(sql: Connection, chat_id: ChatId) -> None:
    """Turn game night off."""
    await sql.execute(sa.delete(game_nights).where(game_nights.c.chat_id == chat_id))
