"""Decides how a game night goes on after a round, and keeps its table.

The rounds carry the night. They share a ``night_id``, and each knows how much of the night was left
when it opened. Between two rounds, a ``Break`` holds both. ``game_nights.py`` starts the night.
"""

from typing import Final, NamedTuple

from engine.game.messages import Evening, NightNews, NightOver, NightWinner
from engine.game.model import Account, Room, Round
from engine.game.nights import BREAK_MS, LAST_WIN_MS, MAX_CALLED, MAX_IDLE_NIGHTS, MIN_ROUND_MS
from engine.ids import PlayerId, RoundId
from engine.service.core.context import Services
from engine.service.core.requests import Request
from engine.service.core.work import UnitOfWork
from engine.store import bans, breaks, evenings, game_nights, players, rooms, rounds
from engine.store.breaks import Break
from engine.store.statements import Connection

_TABLE_ROWS: Final = 3


class NightReport(NamedTuple):
    """What a round-over message says about tonight, and about the next game night."""

    evening: Evening | None = None
    night: NightNews | None = None


async def report_round(work: UnitOfWork, room: Room, round_: Round, ended_ms: int) -> NightReport:
    """Start a break or end the night, if a round that has just been closed belongs to one."""
    if room.is_private:
        return NightReport()
    # An ordinary round that a night found running may outlast it by hours.
    has_outlasted = not round_.is_game_night and round_.time_played_ms(ended_ms) > round_.night_ms
    if round_.night_id is None or has_outlasted:
        night = await game_nights.find(work.sql, room.chat_id)
        if night is None:
            return NightReport()
        return NightReport(night=night.time.describe_next(work.calendar_ms, night.time_zone))
    if await _start_break(work, room, round_, round_.night_id, ended_ms):
        table = await _read_table(work.sql, room, round_.night_id, round_.winner_id)
        return NightReport(Evening(table))
    over = await end_night(work, room, round_.night_id)
    return NightReport(over.evening, over.night)


async def _start_break(
    work: UnitOfWork, room: Room, round_: Round, night_id: RoundId, ended_ms: int
) -> bool:
    """Return False instead if the night is over.

    The night's own rounds last until its end, so only a win leaves time for another. It also goes
    on after the ordinary round that it found running, however that one ends.
    """
    if round_.is_game_night and (round_.winner_id is None or round_.is_ended_early):
        return False
    ends_ms = ended_ms + round_.night_ms - round_.time_played_ms(ended_ms)
    paused_ms = ended_ms if room.stops_timers else None
    if ends_ms - (paused_ms or work.now_ms) < LAST_WIN_MS:
        return False
    await breaks.save(
        work.sql, Break(room.id, night_id, work.now_ms + BREAK_MS, ends_ms, paused_ms)
    )
    return True


async def end_break(work: UnitOfWork, room: Room) -> Break | None:
    """End the break of a locked room. Return it if the caller must start the next round.

    If too little of the night is left, as after downtime, this sends its last message instead.
    """
    break_ = None if room.is_private else await breaks.take(work.sql, room.id)
    if break_ is None or break_.night_ends_ms - work.now_ms >= MIN_ROUND_MS:
        return break_
    work.send(room, await end_night(work, room, break_.night_id))
    return None


async def end_night(work: UnitOfWork, room: Room, night_id: RoundId) -> NightOver:
    """Count a night, and return its last message without sending it."""
    player_count = await evenings.count_players(work.sql, room, night_id)
    evening = Evening(await _read_table(work.sql, room, night_id), player_count, is_over=True)
    return NightOver(evening, await count_night(work, room, was_idle=not player_count))


async def count_night(work: UnitOfWork, room: Room, *, was_idle: bool) -> NightNews | None:
    """Turn game night off after too many in a row without a guess, and describe the next one."""
    sql = work.sql
    night = await game_nights.lock(sql, room.chat_id)
    if night is None:
        return None
    if not (was_idle and room.is_unreachable):  # a group can't ignore what it never saw
        idle_count = night.idle_count + 1 if was_idle else 0
        if idle_count >= MAX_IDLE_NIGHTS:
            await game_nights.delete(sql, room.chat_id)
            return NightNews(None, night.time_zone, was_idle)
        await game_nights.update(sql, room.chat_id, idle_count=idle_count)
    return night.time.describe_next(work.calendar_ms, night.time_zone, was_idle=was_idle)


async def _read_table(
    sql: Connection, room: Room, night_id: RoundId, winner_id: PlayerId | None = None
) -> tuple[NightWinner, ...]:
    """Return the top rows without hidden players, and that of ``winner_id``."""
    wins = await evenings.list_wins(sql, room, night_id)
    hidden_ids = await bans.find_banned(sql, room.chat_id, [each.player_id for each in wins])
    wins = [each for each in wins if each.player_id not in hidden_ids]
    shown = wins[:_TABLE_ROWS]
    shown += [each for each in wins[_TABLE_ROWS:] if each.player_id == winner_id]
    names = await players.get_names(sql, [each.player_id for each in shown])
    counts = [each.rounds for each in wins]
    return tuple(
        NightWinner(
            place=counts.index(count) + 1,
            name=names[player_id],
            wins=count,
            tied_count=counts.count(count),
            player_id=player_id,
        )
        for player_id, count in shown
    )


async def read_called_players(services: Services, room: Room, night_id: RoundId) -> list[Account]:
    """Return the players whom the announcement of a night mentions."""
    async with services.database.reading() as sql:
        return (await evenings.list_previous_players(sql, room, night_id))[:MAX_CALLED]


async def may_be_in_break(services: Services, request: Request) -> bool:
    """Return whether a room is in a break, or will be if a queued guess wins its round."""
    async with services.database.reading() as sql:
        room = await rooms.find(sql, request.location)
        if room is None:
            return False
        running = (await rounds.find_open(sql, [room.id])).get(room.id)
        if running is not None:
            return running.night_id is not None
        return bool(await breaks.list_in_rooms(sql, [room.id]))
