"""Opens the next round of each game night after its break, and ends the night on time."""

from typing import Final

from engine.game.messages import BoardUpdate
from engine.game.model import Room
from engine.game.nights import Night
from engine.service.core.context import Services
from engine.service.core.queues import updates
from engine.service.core.timing.watermark import GRACE_MS, read_watermarks_ms
from engine.service.core.work import unit_of_work
from engine.service.play import backlog
from engine.service.play.nights import steps
from engine.service.play.opening import lock_open_round
from engine.store import rooms, rounds
from engine.store.nights import records

IDLE_INTERVAL_S: Final = 10
"""How often to look for due nights while no night is due soon. This is shorter than a break."""
_BATCH_SIZE: Final = 100


async def run_due_nights(services: Services) -> bool:
    """Handle the nights that are due. Return whether any is due before the next idle interval."""
    now_ms = services.clock.now_ms()
    async with services.database.reading() as sql:
        if not await records.find_due(sql, now_ms + (IDLE_INTERVAL_S + 1) * 1_000, 1):
            return False
        due = await records.find_due(sql, now_ms, _BATCH_SIZE)
        found = await rooms.get_many(sql, [night.room_id for night in due])
    tg_chat_ids = {room.tg_chat_id for room in found.values()}
    watermarks_ms = await read_watermarks_ms(services.redis, services.clock, tg_chat_ids)
    for night in due:
        async with services.contain_failure("night_postponed", room_id=night.room_id):
            room = found[night.room_id]
            if not await _must_wait(services, room, night, watermarks_ms):
                await _take_step(services, room.tg_chat_id, night)
    return True


async def is_behind(
    services: Services, tg_chat_id: int, due_ms: int, watermarks_ms: dict[int, int]
) -> bool:
    """Return whether a command or correct guess from before ``due_ms`` may still be unhandled."""
    if watermarks_ms[tg_chat_id] < due_ms:
        return True
    return await updates.has_update_before(services, tg_chat_id, due_ms)


async def _must_wait(
    services: Services, room: Room, night: Night, watermarks_ms: dict[int, int]
) -> bool:
    """Return whether an update that was sent before the night was due is still unhandled.

    The checks follow the path of a guess, so that they can't miss a guess that moves to the next
    queue in between.
    """
    if night.next_round_ms is not None:
        return await is_behind(services, room.tg_chat_id, night.next_round_ms, watermarks_ms)
    if await is_behind(services, room.tg_chat_id, night.ends_ms + GRACE_MS, watermarks_ms):
        return True
    async with services.database.reading() as sql:
        running = (await rounds.find_open(sql, [room.id])).get(room.id)
    if running is None:
        return False
    if running.is_ended_early:  # its guesses are scored even during a pause
        return not room.paused_by_operator
    if room.stops_timers:
        return False
    return running.is_time_up(night.ends_ms + 1) or await backlog.has_queued_code(services, running)


async def _take_step(services: Services, tg_chat_id: int, night: Night) -> None:
    async with unit_of_work(services, tg_chat_id) as work:
        room = await rooms.lock(work.sql, night.room_id)
        if room is None:
            return
        room = await rooms.lock_chat_of(work.sql, room)
        running = await lock_open_round(work.sql, room)
        if await steps.lock_in_room(work, room) != night:  # a command or another worker came first
            return
        if night.next_round_ms is not None and not room.is_outside_game_topic:
            await steps.advance(work, room, night, running)
            return
        over = await steps.end_night(work, room, night.cut_short(work.now_ms))
        if night.is_announced or over.tonight.table:
            work.send(room, over)
            work.send(room, BoardUpdate())  # a round that goes on gets its ordinary title
