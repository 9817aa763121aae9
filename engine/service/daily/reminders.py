"""Reminds a player of the daily puzzle, at the hour that they have chosen in their private chat.

A reminder is the digest of a private chat, so it uses the same columns and the same schedule.
"""

from typing import Final

from engine.game.message_order import MAX_REMINDER_DELAY_MS
from engine.game.messages import Reminder
from engine.game.model import Room
from engine.game.streaks import measure_streaks
from engine.service.core.work import UnitOfWork
from engine.store import daily, digests, players, rooms

MAX_IGNORED: Final = 3
"""Reminders turn themselves off after this many in a row that no guess has followed."""


async def write_reminder(work: UnitOfWork, room: Room, due: digests.DueDigest) -> None:
    """Write a reminder, unless it is late, the chat is paused or today's puzzle is begun."""
    sql = work.sql
    today = due.day + 1
    played_day = await daily.find_last_played_day(sql, room.chat_id)
    has_played_since = played_day > due.previous_day
    ignored_count = 0 if has_played_since else due.ignored_reminders
    is_late = work.calendar_ms > due.due_ms + MAX_REMINDER_DELAY_MS
    if played_day < today and not room.stops_timers and not is_late:
        if ignored_count >= MAX_IGNORED:
            await digests.cancel(sql, room.tg_chat_id)
            return
        ignored_count += 1
        is_last = ignored_count == MAX_IGNORED
        streak = await _read_streak(work, room, today)
        due_ms = work.services.clock.from_calendar(due.due_ms)
        work.send(room, Reminder(today, streak, is_last, due_ms))
    await rooms.update_chat(sql, room.chat_id, ignored_reminders=ignored_count)


async def _read_streak(work: UnitOfWork, room: Room, today: int) -> int:
    player_id = await players.find(work.sql, room.tg_chat_id)
    results = await daily.list_results(work.sql, player_id) if player_id else []
    return measure_streaks([each.day for each in results if each.is_solved], today).current
