"""Starts game nights, and their next rounds after each break.

``scheduler.py`` decides when a night starts, and ``evenings.py`` whether it goes on after a round.
"""

from collections.abc import Collection
from typing import Final

from engine.game.days import HOUR_MS
from engine.game.messages import BoardUpdate, NightCall, NightWithoutTopic
from engine.game.model import ChatLocation, Room, Round
from engine.game.nights import NIGHT_MS
from engine.game.rules import SIZES
from engine.ids import ChatId, RoundId
from engine.service.core import addresses
from engine.service.core.context import Services
from engine.service.core.queues import updates
from engine.service.core.timing.watermark import read_watermarks_ms
from engine.service.core.work import UnitOfWork, unit_of_work
from engine.service.play import evenings
from engine.service.play.rounds import (
    MAX_OPEN_ROUNDS,
    Choices,
    add_night_round,
    draw_round,
    lock_open_round,
)
from engine.store import breaks, game_nights, plans, rooms, rounds

_MAX_CHECKED: Final = 50
"""More than a batch, so that a few chats whose updates are pending don't hold up the others."""
_BREAK_BATCH_SIZE: Final = 100
_SAME_EVENING_MS: Final = 12 * HOUR_MS
"""A night that is still on is extended, unless a pause has carried it over from another day."""


async def find_due_nights(
    services: Services, limit: int, skipped_ids: Collection[ChatId] = ()
) -> list[ChatId]:
    """Find the groups whose night is due, and whose earlier commands have all been handled."""
    clock = services.clock
    async with services.database.reading() as sql:
        nights = await game_nights.find_due(sql, clock.calendar_ms(), _MAX_CHECKED, skipped_ids)
    if not nights:
        return []
    tg_chat_ids = [night.tg_chat_id for night in nights]
    watermarks_ms = await read_watermarks_ms(services.redis, services.clock, tg_chat_ids)
    chat_ids: list[ChatId] = []
    for night in nights:
        if starts_ms := night.find_start_ms(clock.calendar_ms()):
            due_ms = clock.from_calendar(starts_ms)
            if await _is_behind(services, night.tg_chat_id, due_ms, watermarks_ms):
                continue
        chat_ids.append(night.chat_id)
        if len(chat_ids) == limit:
            break
    return chat_ids


async def _is_behind(
    services: Services, tg_chat_id: int, due_ms: int, watermarks_ms: dict[int, int]
) -> bool:
    """Return whether an admin's /pause or /endgame from before ``due_ms`` may be on its way."""
    if watermarks_ms[tg_chat_id] < due_ms:
        return True
    return await updates.has_update_before(services, tg_chat_id, due_ms)


async def start_night(services: Services, chat_id: ChatId) -> None:
    """Start or skip a due game night, and schedule the next one in the same transaction."""
    async with unit_of_work(services) as work:
        planned = await game_nights.find(work.sql, chat_id)
        if planned is None:
            return
        room = await addresses.find_room(work, chat_id, planned.thread_id)
        if room is None:
            await game_nights.schedule_next(work.sql, chat_id, work.calendar_ms)
            return
        room, running = await _lock(work, room.location)
        now_ms = work.calendar_ms
        night = await game_nights.schedule_next(work.sql, chat_id, now_ms)
        if night and night.find_start_ms(now_ms):
            await _begin(work, room, running, NIGHT_MS)


async def start_unscheduled_night(services: Services, location: ChatLocation, ms: int) -> None:
    """Start a night that lasts ``ms``, unless the room is paused."""
    async with unit_of_work(services) as work:
        await _begin(work, *await _lock(work, location), ms)


async def _lock(work: UnitOfWork, location: ChatLocation) -> tuple[Room, Round | None]:
    """Lock a room, its chat and its open round, in the lock order."""
    room = await rooms.lock_at(work.sql, location, work.services.ids.mint)
    room = await rooms.lock_chat_of(work.sql, room)
    return room, await lock_open_round(work.sql, room)


async def _begin(work: UnitOfWork, room: Room, running: Round | None, night_ms: int) -> None:
    """Announce a night, and open its first round. A running round serves as that."""
    sql = work.sql
    if room.stops_timers or room.is_blocked or await plans.is_globally_paused(sql):
        return
    if _is_outside_game_topic(room):
        # The game topic has refused the night, and nobody may guess elsewhere.
        news = await evenings.count_night(work, room, was_idle=True)
        work.send(room, NightWithoutTopic(news))
        return
    if running is not None:
        night_ms += running.time_played_ms(work.now_ms)
        night_id = running.id
        if running.night_id is not None and work.now_ms - running.opened_ms < _SAME_EVENING_MS:
            night_id = running.night_id
        await rounds.update(
            sql, running.id, night_id=night_id, night_ms=night_ms, is_game_night=False
        )
        work.send(room, NightCall(night_id))
    elif len(await rounds.find_open_rooms(sql, room.chat_id)) < MAX_OPEN_ROUNDS:
        await breaks.take(sql, room.id)  # a pause may have stretched the previous night
        await _open_round(work, room, work.now_ms + night_ms, night_id=None)
        work.send(room, BoardUpdate(opens_game_night=True))


def _is_outside_game_topic(room: Room) -> bool:
    return room.has_topics and room.only_thread_id not in {None, room.thread_id}


async def _open_round(work: UnitOfWork, room: Room, ends_ms: int, night_id: RoundId | None) -> None:
    settings = await rooms.find_chat_settings(work.sql, room.tg_chat_id)
    size = SIZES[settings.default_size] if settings and settings.default_size else None
    round_ = await draw_round(work, room, Choices(size, None, None, are_explicit=False))
    await add_night_round(work, room, round_, night_id or round_.id, ends_ms)
    if room.channel_post_id is not None:  # nobody reads the comments of an old post
        await rooms.update(work.sql, room.id, channel_post_id=None)
    work.room_ids_to_refresh.add(room.id)


async def move_night(services: Services, refused: Room) -> None:
    """Start a night again in another topic, because its own has refused the announcement."""
    async with unit_of_work(services) as work:
        await rooms.lock_rooms_of_chat(work.sql, refused.tg_chat_id)
        _, first = await _lock(work, refused.location)
        if first is None or first.night_id != first.id:
            return
        left_ms = first.night_ms - first.time_played_ms(work.now_ms)
        await rounds.update(work.sql, first.id, night_id=None, is_game_night=False)
        if first.is_game_night and not first.guess_count:
            await rounds.close(work.sql, first.id, work.now_ms, winner_id=None)
            work.room_ids_to_refresh.add(refused.id)
        room = await addresses.find_room(work, refused.chat_id, thread_id=None)
        if room is not None and left_ms > 0:
            await _begin(work, *await _lock(work, room.location), left_ms)


async def end_due_breaks(services: Services) -> bool:
    """Start the next round of each night whose break is over. Return whether any has a break."""
    async with services.database.reading() as sql:
        if not await breaks.has_any(sql):
            return False
        due = await breaks.find_due(sql, services.clock.now_ms(), _BREAK_BATCH_SIZE)
        if not due or await plans.is_globally_paused(sql):
            return True
        found = await rooms.get_many(sql, [break_.room_id for break_ in due])
    tg_chat_ids = {room.tg_chat_id for room in found.values()}
    watermarks_ms = await read_watermarks_ms(services.redis, services.clock, tg_chat_ids)
    for break_ in due:
        async with services.contain_failure("break_not_ended", room_id=break_.room_id):
            tg_chat_id = found[break_.room_id].tg_chat_id
            if not await _is_behind(services, tg_chat_id, break_.due_ms, watermarks_ms):
                await _end_break(services, tg_chat_id, break_)
    return True


async def _end_break(services: Services, tg_chat_id: int, due: breaks.Break) -> None:
    async with unit_of_work(services, tg_chat_id) as work:
        room = await rooms.lock(work.sql, due.room_id)
        if room is None:
            return
        room = await rooms.lock_chat_of(work.sql, room)
        if await breaks.list_in_rooms(work.sql, [room.id]) != [due]:  # a command came first
            return
        if _is_outside_game_topic(room):  # an admin has moved the game, so nobody may guess here
            await breaks.take(work.sql, room.id)
            work.send(room, await evenings.end_night(work, room, due.night_id))
        elif await evenings.end_break(work, room) and not room.is_blocked:
            await _open_round(work, room, due.night_ends_ms, due.night_id)
            work.send(room, BoardUpdate(is_new=True))


async def forget_past_nights(services: Services) -> None:
    """After a restore, drop the breaks and the due nights, which chats may have played since."""
    now_ms = services.clock.calendar_ms()
    async with services.database.transaction() as sql:
        await breaks.delete_all(sql)
    while True:
        async with services.database.transaction() as sql:
            due = await game_nights.find_due(sql, now_ms, _MAX_CHECKED)
            for night in due:
                await game_nights.schedule_next(sql, night.chat_id, now_ms)
        if len(due) < _MAX_CHECKED:
            return
