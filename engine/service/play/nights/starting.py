"""Starts a game night, at its scheduled hour or when an admin sends /gamenight."""

import math
from collections.abc import Collection
from typing import Final

from engine.game.messages import (
    AdminAction,
    Message,
    NightWithoutTopic,
    Reason,
    RejectedError,
)
from engine.game.model import ChatLocation, Room, Round
from engine.game.nights import MAX_MINUTES, MIN_MINUTES, NIGHT_MS, Night
from engine.ids import NIGHT, ChatId, NightId
from engine.service.admin.access import check_bans_and_topic
from engine.service.core import addresses
from engine.service.core.context import Services
from engine.service.core.requests import Outcome, Request, run_room_command
from engine.service.core.timing.watermark import read_watermarks_ms
from engine.service.core.work import UnitOfWork, unit_of_work
from engine.service.play.nights import steps
from engine.service.play.nights.timer import is_behind
from engine.service.play.opening import lock_open_round
from engine.store import rooms, rounds
from engine.store.nights import records, schedules

_MAX_CHECKED: Final = 50
"""How many due schedules to read at a time.

This exceeds a batch, so that a few chats with pending updates don't hold up the other chats.
"""


async def find_due_schedules(
    services: Services, limit: int, skipped_ids: Collection[ChatId] = ()
) -> list[ChatId]:
    """Find the groups whose hour has come, and whose earlier commands have all been handled."""
    clock = services.clock
    async with services.database.reading() as sql:
        due = await schedules.find_due(sql, clock.calendar_ms(), _MAX_CHECKED, skipped_ids)
    if not due:
        return []
    tg_chat_ids = [schedule.tg_chat_id for schedule in due]
    watermarks_ms = await read_watermarks_ms(services.redis, services.clock, tg_chat_ids)
    chat_ids: list[ChatId] = []
    for schedule in due:
        if starts_ms := schedule.find_start_ms(clock.calendar_ms()):
            due_ms = clock.from_calendar(starts_ms)
            if await is_behind(services, schedule.tg_chat_id, due_ms, watermarks_ms):
                continue
        chat_ids.append(schedule.chat_id)
        if len(chat_ids) == limit:
            break
    return chat_ids


async def start_scheduled(services: Services, chat_id: ChatId) -> None:
    """Start or skip a due game night, and schedule the next one in the same transaction.

    A night that is running already is extended instead, unless it is stuck in another topic.
    """
    async with unit_of_work(services) as work:
        room = await _find_room(work, chat_id)
        if room is None:
            await schedules.schedule_next(work.sql, chat_id, work.calendar_ms)
            return
        room, running = await _lock(work, room.location)
        night = await records.lock_running(work.sql, chat_id)
        if night is not None and (night.room_id != room.id or night.ends_ms < work.now_ms):
            return  # the scheduler tries again, once the timer has ended that night
        schedule = await schedules.lock(work.sql, chat_id)
        if schedule is None or not schedule.find_start_ms(work.calendar_ms):
            await schedules.schedule_next(work.sql, chat_id, work.calendar_ms)
            return
        if night is not None and _is_stuck(room) and not schedule.is_for(room):
            # With an end in the past, the check above waits until the timer has ended this night.
            await records.save(work.sql, night.cut_short(work.now_ms - 1))
            return
        await schedules.schedule_next(work.sql, chat_id, work.calendar_ms)
        if night is None:
            night = await _create(work, room, starts_ms=work.now_ms, ends_ms=work.now_ms)
        night = await _extend(work, night, running)
        if not room.stops_timers:  # the regular players expect their call
            night = night._replace(is_announced=False)
        await _begin_in_topic(work, room, night._replace(is_scheduled=True), running)


def _is_stuck(room: Room) -> bool:
    """Return whether a topic can't play until an admin or operator acts."""
    has_endless_pause = room.own_pause is not None and room.own_pause.ends_ms is None
    return has_endless_pause or room.paused_by_operator or room.is_outside_game_topic


async def _extend(work: UnitOfWork, night: Night, running: Round | None) -> Night:
    """Make a night, and the round that ends with it, last at least an hour from now."""
    ends_ms = max(night.ends_ms, work.now_ms + NIGHT_MS)
    if running is not None and running.deadline_ms == night.ends_ms:
        minutes = running.minutes + math.ceil((ends_ms - night.ends_ms) / 60_000)
        await rounds.update(work.sql, running.id, minutes=minutes, deadline_ms=ends_ms)
    return night._replace(ends_ms=ends_ms)


async def _find_room(work: UnitOfWork, chat_id: ChatId) -> Room | None:
    if night := await records.find_running_in(work.sql, chat_id):
        return await rooms.get(work.sql, night.room_id)
    schedule = await schedules.find(work.sql, chat_id)
    return await addresses.find_room(work, chat_id, schedule.thread_id) if schedule else None


async def _lock(work: UnitOfWork, location: ChatLocation) -> tuple[Room, Round | None]:
    """Lock a room, its chat and its open round, in the lock order."""
    room = await rooms.lock_at(work.sql, location, work.services.ids.mint)
    room = await rooms.lock_chat_of(work.sql, room)
    return room, await lock_open_round(work.sql, room)


async def _create(work: UnitOfWork, room: Room, starts_ms: int, ends_ms: int) -> Night:
    await records.delete_past(work.sql, room.chat_id)
    night_id = NightId(work.services.ids.mint(NIGHT))
    return Night(night_id, room.chat_id, room.id, starts_ms, ends_ms, starts_ms)


async def _begin_in_topic(
    work: UnitOfWork, room: Room, night: Night, running: Round | None
) -> None:
    if not room.is_outside_game_topic:
        await steps.advance(work, room, night, running)
        return
    # The game topic has refused the call, and nobody may guess elsewhere.
    await records.save(work.sql, night._replace(due_ms=None))
    next_night = None
    if night.is_scheduled:
        next_night = await steps.count_night(work, room, was_idle=True)
    work.send(room, NightWithoutTopic(next_night))


async def start_now(services: Services, request: Request, minutes: int) -> Outcome:
    """Start a night that mentions nobody and leaves the schedule alone. The caller checks rights.

    Raises:
        RejectedError: If the chat is private or has a running night, the game is in another topic,
            or ``minutes`` is out of range.
    """
    if request.location.is_private:
        raise RejectedError(Reason.GROUPS_ONLY)
    if not MIN_MINUTES <= minutes <= MAX_MINUTES:
        raise RejectedError(Reason.BAD_NIGHT)

    async def change(work: UnitOfWork, room: Room) -> list[Message]:
        room, running = await _lock(work, room.location)
        check_bans_and_topic(request, room.only_thread_id, bans=())
        if await records.lock_running(work.sql, room.chat_id):
            raise RejectedError(Reason.NIGHT_RUNNING)
        ends_ms = work.now_ms + minutes * 60_000  # a late command gets its full time, like /newgame
        night = await _create(work, room, request.time_ms(services.clock), ends_ms)
        if await steps.advance(work, room, night, running):
            return []
        return [AdminAction("night_waits")]

    return await run_room_command(services, request, change, cap=None)


async def move_night(services: Services, refused: Room) -> None:
    """Start a night again in another topic, because its own topic has refused the call."""
    async with unit_of_work(services) as work:
        await rooms.lock_rooms_of_chat(work.sql, refused.tg_chat_id)
        _, first = await _lock(work, refused.location)
        night = await steps.lock_in_room(work, refused)
        if night is None:
            return
        if first is not None:
            await rounds.update(work.sql, first.id, night_id=None)
            if first.opened_ms >= night.starts_ms and not first.guess_count:
                await rounds.close(work.sql, first.id, work.now_ms, winner_id=None)
        work.room_ids_to_refresh.add(refused.id)
        room = await addresses.find_room(work, refused.chat_id, thread_id=None)
        if room is None:
            await records.save(work.sql, night._replace(due_ms=None, is_announced=False))
            return
        room, running = await _lock(work, room.location)
        night = night._replace(room_id=room.id, is_announced=False)
        await _begin_in_topic(work, room, night, running)


async def forget_past_nights(services: Services) -> None:
    """After a restore, drop the breaks and the due nights, which chats may have played since."""
    now_ms = services.clock.calendar_ms()
    async with services.database.transaction() as sql:
        await records.end_without_round(sql)
    while True:
        async with services.database.transaction() as sql:
            due = await schedules.find_due(sql, now_ms, _MAX_CHECKED)
            for schedule in due:
                await schedules.schedule_next(sql, schedule.chat_id, now_ms)
        if len(due) < _MAX_CHECKED:
            return
