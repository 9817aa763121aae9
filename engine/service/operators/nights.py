"""Tells operators which rooms have a running or a planned game night."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import NamedTuple

from engine.game.messages import NightView
from engine.ids import RoomId
from engine.service.core.context import Services
from engine.service.operators.status import RoomStatus
from engine.service.play.nights.views import read_view
from engine.store import rooms
from engine.store.nights import records, schedules


class RoomNight(NamedTuple):
    """The running night of a room, and the Unix time of its next scheduled one."""

    night: NightView | None
    next_night_ms: int | None


async def read_nights(services: Services, room_ids: Collection[RoomId]) -> dict[RoomId, RoomNight]:
    """Return the game nights of those rooms that have a running or a planned one."""
    nights = {}
    async with services.database.reading() as sql:
        found = await rooms.get_many(sql, room_ids)
        chat_ids = {room.chat_id for room in found.values()}
        planned = await schedules.find_many(sql, chat_ids)
        running = await records.find_running(sql, chat_ids)
        for room in found.values():
            schedule = planned.get(room.chat_id)
            next_ms = schedule.due_ms if schedule and schedule.is_for(room) else None
            view = None
            if (night := running.get(room.chat_id)) and night.room_id == room.id:
                view = await read_view(sql, night, services.clock)
            if view or next_ms:
                nights[room.id] = RoomNight(view, next_ms)
    return nights


async def add_nights(services: Services, statuses: Sequence[RoomStatus]) -> list[RoomStatus]:
    """Return the statuses with their ``night`` and ``next_night_ms``."""
    nights = await read_nights(services, [status.id for status in statuses])
    completed = []
    for status in statuses:
        night, next_night_ms = nights.get(status.id, RoomNight(None, None))
        completed.append(replace(status, night=night, next_night_ms=next_night_ms))
    return completed
