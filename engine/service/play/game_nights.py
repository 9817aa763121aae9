"""Starts the round of a game night. ``scheduler.py`` decides when."""

from typing import Final

from engine.game.messages import BoardUpdate
from engine.game.model import Room
from engine.game.nights import NIGHT_MINUTES
from engine.game.rules import SIZES
from engine.ids import ChatId
from engine.service.core import updates
from engine.service.core.context import Services
from engine.service.core.watermark import read_watermarks_ms
from engine.service.core.work import UnitOfWork, unit_of_work
from engine.service.play.rounds import MAX_OPEN_ROUNDS, Choices, add_round, draw_round
from engine.store import game_nights, plans, rooms, rounds
from engine.store.statements import Connection

_MAX_CHECKED: Final = 50
"""More than a batch, so that a few chats whose updates are pending don't hold up the others."""


async def find_due_nights(services: Services, limit: int) -> list[ChatId]:
    """Find the groups whose night is due, and whose earlier commands have all been handled.

    After downtime, an admin's /pause may still be on its way.
    """
    clock = services.clock
    async with services.database.reading() as sql:
        nights = await game_nights.find_due(sql, clock.calendar_ms(), _MAX_CHECKED)
    if not nights:
        return []
    watermarks_ms = await read_watermarks_ms(services, [it.location.tg_chat_id for it in nights])
    chat_ids: list[ChatId] = []
    for night in nights:
        tg_chat_id = night.location.tg_chat_id
        if starts_ms := night.find_start_ms(clock.calendar_ms()):
            due_ms = clock.from_calendar(starts_ms)
            is_behind = watermarks_ms[tg_chat_id] < due_ms
            if is_behind or await updates.has_update_before(services, tg_chat_id, due_ms):
                continue
        chat_ids.append(night.chat_id)
        if len(chat_ids) == limit:
            break
    return chat_ids


async def start_night(services: Services, chat_id: ChatId) -> None:
    """Start or skip a due game night, and schedule the next one in the same transaction."""
    async with unit_of_work(services) as work:
        planned = await game_nights.find(work.sql, chat_id)
        if planned is None:
            return
        room = await rooms.lock_at(work.sql, planned.location, services.ids.mint)
        room = await rooms.lock_chat_of(work.sql, room)
        now_ms = work.calendar_ms
        night = await game_nights.schedule_next(work.sql, chat_id, now_ms)
        if night and night.find_start_ms(now_ms) and await _is_free(work.sql, room):
            await _open_round(work, room)


async def _is_free(sql: Connection, room: Room) -> bool:
    if room.is_paused or await plans.is_globally_paused(sql):
        return False
    playing_ids = await rounds.find_open_rooms(sql, room.chat_id)
    return room.id not in playing_ids and len(playing_ids) < MAX_OPEN_ROUNDS


async def _open_round(work: UnitOfWork, room: Room) -> None:
    settings = await rooms.find_chat_settings(work.sql, room.tg_chat_id)
    size = SIZES[settings.default_size] if settings and settings.default_size else None
    round_ = await draw_round(work, room, Choices(size, None, NIGHT_MINUTES, are_explicit=True))
    await add_round(work, room, round_._replace(is_game_night=True))
    if room.channel_post_id is not None:  # nobody reads the comments of an old post
        await rooms.update(work.sql, room.id, channel_post_id=None)
    work.send(room, BoardUpdate(opens_game_night=True))
    work.room_ids_to_refresh.add(room.id)
