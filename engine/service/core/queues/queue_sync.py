"""Copies the pauses and limits of rooms from the database to the queues.

The database is the source of truth. ``unit_of_work`` syncs a room after each change to it, and
``Maintenance`` does so after a crash or a Redis restart.
"""

import asyncio
from collections.abc import Iterator, Sequence
from itertools import batched
from typing import Final, NamedTuple

from engine.game.model import Limits, Room, Round
from engine.ids import RoomId
from engine.service.core.context import Services
from engine.service.core.queues.limits import find_ceiling
from engine.service.core.queues.updates import group_of_chat
from engine.service.core.timing.clock import QueueClock
from engine.store import rooms, rounds

_SYNC_BATCH_SIZE: Final = 200


class _QueueSettings(NamedTuple):
    room_id: RoomId
    tg_chat_id: int
    limits: Limits
    chat_weight: int | None
    is_paused: bool


async def sync_pauses_and_limits(services: Services, *room_ids: RoomId) -> None:
    """Pause or resume each room in the guess queue, and set its limits, to match the database.

    Concurrent syncs could overwrite new values with stale ones, so this rereads the rows after
    writing and repeats until they are unchanged. Deleted rooms are skipped.
    """
    unsynced = await _read_queue_settings(services, room_ids)
    while unsynced:
        changes = [_pause_or_resume(services, each) for each in unsynced]
        changes += [_set_limits(services, each) for each in unsynced]
        await asyncio.gather(*changes)
        applied = unsynced
        current = await _read_queue_settings(services, [each.room_id for each in applied])
        unsynced = current - applied


async def _pause_or_resume(services: Services, settings: _QueueSettings) -> None:
    lanes = services.guesses.of(settings.room_id)
    if settings.is_paused:
        await lanes.pause(settings.room_id)
    else:
        await lanes.resume(settings.room_id)


async def _set_limits(services: Services, settings: _QueueSettings) -> None:
    room_id, tg_chat_id, limits, chat_weight, _ = settings
    group = group_of_chat(tg_chat_id)
    await services.updates.of(group).weight(group, chat_weight)
    lanes = services.guesses.of(room_id)
    ceiling = find_ceiling(limits, lanes.ceiling) if limits.ceiling or limits.weight else None
    await lanes.weight(room_id, limits.weight)
    await lanes.limit(room_id, ceiling)
    await lanes.cap(room_id, limits.cap, limits.player_cap)


def split_for_sync(room_ids: Sequence[RoomId]) -> Iterator[Sequence[RoomId]]:
    """Split room IDs into batches small enough to sync without delaying guesses."""
    return batched(room_ids, _SYNC_BATCH_SIZE, strict=False)


async def _read_queue_settings(
    services: Services, room_ids: Sequence[RoomId]
) -> set[_QueueSettings]:
    async with services.database.reading() as sql:
        found = await rounds.get_rooms_and_rounds(sql, room_ids)
        forum_ids = {each.room.chat_id for each in found if each.room.has_topics}
        forum_weights = await rooms.find_forum_weights(sql, forum_ids)
    settings = set()
    for each in found:
        room = each.room
        chat_weight = forum_weights.get(room.chat_id, room.limits.weight)
        is_paused = _is_queue_paused(each, services.clock)
        settings.add(_QueueSettings(room.id, room.tg_chat_id, room.limits, chat_weight, is_paused))
    return settings


def _is_queue_paused(found: rounds.RoomAndRound, clock: QueueClock) -> bool:
    """Return whether scoring should be paused for a room."""
    room, round_ = found
    if room.paused_by_operator:
        return True
    if room.is_unreachable:
        return _should_wait_for_chat(room, round_, clock)
    if round_ is None and room.thread_id and not room.is_private:
        return False  # an abandoned topic would keep its pause and late guesses in Redis forever
    if round_ is None or room.is_private:
        return room.own_pause is not None
    # A pause doesn't stop the timer of a round that has expired or was ended with /endgame.
    # Keep scoring in that case, so that the round can finish.
    return room.paused_by_chat and round_.is_timer_paused


def _should_wait_for_chat(room: Room, round_: Round | None, clock: QueueClock) -> bool:
    """Return whether to keep the guesses of an unreachable chat queued, so it can get the replies.

    The bot may never regain access, so they wait only for an upcoming round deadline.
    ``Maintenance.sync_waiting_rooms`` resumes scoring once it has passed.
    """
    has_endless_pause = room.pause is not None and room.pause.ends_ms is None
    if round_ is None or has_endless_pause:
        return False
    return not round_.is_time_up(clock.to_round_time(round_, clock.now_ms()))
