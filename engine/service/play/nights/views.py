"""Reads the view of a game night that the chat, the Mini App and the console all show."""

from engine.game.messages import NightView, NightWinner, Reason, Rejection
from engine.game.model import Account, Room
from engine.game.nights import FINAL_ROWS, Night
from engine.ids import PlayerId
from engine.service.core.context import Services
from engine.service.core.timing.clock import QueueClock
from engine.store import leaderboards
from engine.store.nights import records, results
from engine.store.statements import Connection


async def read_view(
    sql: Connection,
    night: Night,
    clock: QueueClock,
    row_count: int = FINAL_ROWS,
    winner_id: PlayerId | None = None,
) -> NightView:
    """Read a night, with the top ``row_count`` rows of its table and the row of ``winner_id``."""
    wins = await results.list_wins(sql, night)
    counts = [each.rounds for each in wins]
    leaders, others = wins[:row_count], wins[row_count:]
    shown = leaders + [each for each in others if each.player_id == winner_id]
    table = tuple(
        NightWinner(counts.index(count) + 1, name, count, player_id=player_id)
        for player_id, name, count in shown
    )
    next_round_ms = night.next_round_ms
    return NightView(
        table,
        unlisted_count=len(wins) - len(shown),
        player_count=await results.count_players(sql, night) if night.is_over else 0,
        is_over=night.is_over,
        ends_ms=clock.to_calendar(night.ends_ms),
        next_round_ms=next_round_ms and clock.to_calendar(next_round_ms),
        time_zone=await leaderboards.read_time_zone(sql, night.chat_id),
    )


async def find_in_room(sql: Connection, room: Room) -> Night | None:
    """Return the night that is running in a room, without locking it."""
    night = await records.find_running_in(sql, room.chat_id)
    return night if night and night.room_id == room.id else None


async def read_call(services: Services, room: Room) -> tuple[NightView | None, list[Account]]:
    """Return the running night of a room, and the players whom it may mention, the best first."""
    async with services.database.reading() as sql:
        night = await find_in_room(sql, room)
        if night is None:
            return None, []
        players = await results.list_previous_players(sql, night) if night.is_scheduled else []
        return await read_view(sql, night, services.clock), players


async def explain_missing_round(services: Services, room: Room) -> Rejection:
    """Return the rejection for a room without a round. In a break, it says when the next starts."""
    async with services.database.reading() as sql:
        night = await find_in_room(sql, room)
    now_ms = services.clock.now_ms()
    if night is not None and night.next_round_ms is not None:
        return Rejection(Reason.NIGHT_BREAK, break_ms=max(night.next_round_ms - now_ms, 1_000))
    if night is not None and night.is_nearly_over(now_ms):
        return Rejection(Reason.NIGHT_NEARLY_OVER)
    return Rejection(Reason.NO_ROUND)
