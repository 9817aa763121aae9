"""Brings a room's ceiling, weight, caps and pause from its row into the queue."""

from engine.game.model import Room
from engine.ids import RoomId
from engine.lanes import Lanes
from engine.service.services import Services
from engine.store.rooms import get_rooms


async def sync_levers(services: Services, room_id: RoomId) -> None:
    """Give the queue the levers and the pause that the room's row has.

    Another process may bring an older row into force at the same time. So the row is read again
    afterwards, until it is the row that was applied last.

    A room may be gone: that of a supergroup, once the bot learns which group became it.
    """
    applied = None
    room = await _read_room(services, room_id)
    while room is not None and room != applied:
        await _apply_levers(services.guesses.of(room.id), room)
        applied = room
        room = await _read_room(services, room_id)


async def _read_room(services: Services, room_id: RoomId) -> Room | None:
    async with services.database.reading() as sql:
        return (await get_rooms(sql, [room_id])).get(room_id)


async def _apply_levers(lanes: Lanes, room: Room) -> None:
    levers = room.levers
    await lanes.weight(room.id, levers.weight)
    await lanes.limit(room.id, levers.ceiling)
    await lanes.cap(room.id, levers.cap, levers.player_cap)
    if room.is_paused:
        await lanes.pause(room.id)
    else:
        await lanes.resume(room.id)
