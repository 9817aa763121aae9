"""The changes of a running game night. Each is one step in the caller's transaction."""

import math
from typing import Final, NamedTuple

from engine.game.messages import BoardUpdate, NextNight, NightCall, NightOver, NightView
from engine.game.model import Room, Round
from engine.game.nights import BREAK_MS, MAX_IDLE_NIGHTS, Night
from engine.game.rules import SIZES
from engine.ids import PlayerId
from engine.service.admin.pause import read_ongoing_pause
from engine.service.core.work import UnitOfWork
from engine.service.play.nights.views import read_view
from engine.service.play.opening import Choices, add_round, draw_round
from engine.store import plans, rooms, rounds
from engine.store.nights import records, schedules

_BREAK_ROWS: Final = 3
"""A longer table would push the winner of the round off a small screen."""


class NightReport(NamedTuple):
    """What a round-over message says about tonight, and about the next game night."""

    tonight: NightView | None = None
    next_night: NextNight | None = None


async def lock_in_room(work: UnitOfWork, room: Room) -> Night | None:
    """Lock and return the night that is running in a room."""
    night = await records.lock_running(work.sql, room.chat_id)
    return night if night and night.room_id == room.id else None


async def advance(work: UnitOfWork, room: Room, night: Night, running: Round | None) -> bool:
    """Announce a night and open its next round, if the room is free to play.

    Return whether the room is free. The caller holds the locks of the room, its chat, its
    ``running`` round and the night. Afterwards the night is due at its end, or earlier if a round
    or a pause ends.
    """
    is_paused = room.stops_timers or room.is_blocked or await plans.is_globally_paused(work.sql)
    is_free = not is_paused and night.has_time_for_round(work.now_ms)
    if running is None and is_free:
        await _open_round(work, room, night)
        return True
    if running is not None and running.is_closed_at(night.starts_ms):
        is_free = False  # that round belongs to the time before the night
    elif running is not None:
        await rounds.update(work.sql, running.id, night_id=night.id)
    if is_free:
        night = _announce(work, room, night, is_playing=True)
    await _await_end(work, night)
    return is_free


async def _open_round(work: UnitOfWork, room: Room, night: Night) -> None:
    settings = await rooms.find_chat_settings(work.sql, room.tg_chat_id)
    size = SIZES[settings.default_size] if settings and settings.default_size else None
    round_ = await draw_round(work, room, Choices(size, None, None, are_explicit=False))
    await add_night_round(work, room, night, round_)
    is_called_now = night.is_scheduled and not night.is_announced
    if is_called_now and room.channel_post_id:  # nobody reads the comments of an old post
        await rooms.update(work.sql, room.id, channel_post_id=None)


async def add_night_round(work: UnitOfWork, room: Room, night: Night, round_: Round) -> None:
    """Store a new round that lasts until the end of a locked night, and post its board.

    In the last two minutes, only /newgame opens a round, and that round keeps its own deadline.
    """
    if night.has_time_for_round(round_.opened_ms):
        minutes = math.ceil((night.ends_ms - round_.opened_ms) / 60_000)
        round_ = round_._replace(minutes=minutes, deadline_ms=night.ends_ms)
    await add_round(work, room, round_._replace(night_id=night.id))
    if night.is_announced:
        work.send(room, BoardUpdate(is_new=True))
    await _await_end(work, _announce(work, room, night, is_playing=False))


async def _await_end(work: UnitOfWork, night: Night) -> None:
    await records.save(work.sql, night._replace(due_ms=night.ends_ms))
    work.room_ids_to_refresh.add(night.room_id)


def _announce(work: UnitOfWork, room: Room, night: Night, *, is_playing: bool) -> Night:
    if not night.is_announced:
        work.send(room, NightCall(night.is_scheduled, is_playing))
        work.send(room, BoardUpdate(opens_game_night=True))
    return night._replace(is_announced=True)


async def follow_round(work: UnitOfWork, room: Room, round_: Round, ended_ms: int) -> NightReport:
    """Start a break or end the night, after a round has been closed."""
    if room.is_private:
        return NightReport()
    night = await lock_in_room(work, room)
    if night is None:
        next_night = await schedules.describe_next(work.sql, room.chat_id, work.calendar_ms)
        return NightReport(next_night=next_night)
    if not night.is_announced:
        await records.wake(work.sql, [room.id])
        return NightReport()
    if ended_ms > night.ends_ms:  # the timer is about to end the night
        return NightReport()
    if ended_ms == night.ends_ms:
        over = await end_night(work, room, night, round_.winner_id)
        return NightReport(over.tonight, over.next_night)
    due_ms = night.ends_ms if night.is_nearly_over(work.now_ms) else work.now_ms + BREAK_MS
    night = night._replace(due_ms=due_ms)
    await records.save(work.sql, night)
    clock = work.services.clock
    return NightReport(await read_view(work.sql, night, clock, _BREAK_ROWS, round_.winner_id))


async def end_night(
    work: UnitOfWork, room: Room, night: Night, winner_id: PlayerId | None = None
) -> NightOver:
    """End a locked night, and return its last message without sending it."""
    night = night._replace(due_ms=None)
    await records.save(work.sql, night)
    work.room_ids_to_refresh.add(room.id)
    clock = work.services.clock
    tonight = await read_view(work.sql, night, clock, winner_id=winner_id)
    was_idle = not tonight.player_count
    # A group can't ignore a call that it never saw.
    was_seen = night.is_announced and not (was_idle and room.is_unreachable)
    if night.is_scheduled and was_seen:
        next_night = await count_night(work, room, was_idle=was_idle)
    else:
        next_night = await schedules.describe_next(work.sql, room.chat_id, work.calendar_ms)
    return NightOver(tonight, next_night, await read_ongoing_pause(work.sql, room, clock))


async def count_night(work: UnitOfWork, room: Room, *, was_idle: bool) -> NextNight | None:
    """Count a scheduled night, and describe the next night.

    After ``MAX_IDLE_NIGHTS`` nights in a row without a guess, turn game night off.
    """
    schedule = await schedules.lock(work.sql, room.chat_id)
    if schedule is None:
        return None
    idle_count = schedule.idle_count + 1 if was_idle else 0
    if idle_count >= MAX_IDLE_NIGHTS:
        await schedules.delete(work.sql, room.chat_id)
        return NextNight(None, schedule.time_zone)
    await schedules.update(work.sql, room.chat_id, idle_count=idle_count)
    return schedule.time.describe_next(work.calendar_ms, schedule.time_zone)
