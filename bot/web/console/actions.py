"""Previews and runs console actions."""

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple

from starlette.exceptions import HTTPException

from bot.web.console.queries import ActionForm, ActionQuery, ActionResult
from engine.game.model import Room
from engine.game.operations import ActionType, Operator
from engine.ids import RoomId
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.queues.limits import find_ceiling
from engine.service.operators import actions, blocks, drains, overview, status
from engine.service.operators.cutoff import Cutoff

DEAD_LETTER_ACTIONS: Final = frozenset({ActionType.REDRIVE, ActionType.DELETE_DEAD})
_BLOCK_ACTIONS: Final = frozenset({ActionType.BLOCK, ActionType.UNBLOCK})
MAX_ROOMS: Final = 1_000
"""Maximum number of rooms in one bulk action.

Each room needs its own transaction, and proxies typically time out after a minute.
"""


class Target(NamedTuple):
    """A room affected by an action, with its waiting or dead-lettered guesses.

    ``room`` is None if it has been deleted. ``updates`` is only counted for a drain.
    """

    id: RoomId
    room: Room | None
    guesses: int
    updates: int = 0


async def find_targets(services: Services, query: ActionQuery, cutoff: Cutoff) -> list[Target]:
    """Return the rooms that an action would affect. A pause or block may affect none.

    Raises:
        HTTPException: 404 if no room matches, 400 if more than ``MAX_ROOMS`` do.
    """
    if query.action_type in DEAD_LETTER_ACTIONS:
        return await _find_dead_targets(services, query, cutoff)
    rooms = await _find_rooms(services, query)
    if query.action_type is ActionType.DRAIN:
        counts = await drains.preview(services, drains.Drain(rooms, query.player_id, cutoff))
        return [Target(room.id, room, *counts[room.id]) for room in rooms]
    if query.action_type in {ActionType.PAUSE, ActionType.RESUME}:
        is_paused = query.action_type is ActionType.PAUSE
        rooms = [room for room in rooms if room.paused_by_operator != is_paused]
    if query.action_type in _BLOCK_ACTIONS:
        is_blocked = query.action_type is ActionType.BLOCK
        rooms = [room for room in _pick_groups(rooms) if room.is_blocked != is_blocked]
    waiting = await asyncio.gather(*(status.count_waiting(services, room.id) for room in rooms))
    return [Target(room.id, room, count) for room, count in zip(rooms, waiting, strict=True)]


def _pick_groups(rooms: Sequence[Room]) -> list[Room]:
    """Return one room per group, because a block covers all topics and no private chat."""
    return list({room.chat_id: room for room in rooms if not room.is_private}.values())


async def _find_dead_targets(
    services: Services, query: ActionQuery, cutoff: Cutoff
) -> list[Target]:
    room_ids = None if query.room_id is None else [query.room_id]
    dead = await status.read_dead_by_room(services, room_ids, cutoff)
    _check_room_count(len(dead))
    rooms = await directory.read_rooms(services, dead)
    return [Target(room_id, rooms.get(room_id), len(jobs)) for room_id, jobs in dead.items()]


async def _find_rooms(services: Services, query: ActionQuery) -> list[Room]:
    if query.room_id is not None:
        return [await status.get_room(services, query.room_id)]
    room_ids = await overview.list_matching_rooms(services, query.room_filter, MAX_ROOMS + 1)
    _check_room_count(len(room_ids))
    return await _read_remaining_rooms(services, room_ids)


def _check_room_count(count: int) -> None:
    if not count:
        raise HTTPException(404, "No matching rooms were found.")
    if count > MAX_ROOMS:
        raise HTTPException(
            400, f"Bulk actions are limited to {MAX_ROOMS:,} rooms. Select fewer or use the CLI."
        )


async def run_action(services: Services, operator: Operator, form: ActionForm) -> ActionResult:
    """Apply a confirmed action to each room in the form.

    If it fails partway, rooms that were already processed are not rolled back.

    Raises:
        HTTPException: 400 if the limits form is empty or the form is outdated, or 404 if all the
            rooms have been deleted. Dead-letter actions also work on deleted rooms.
    """
    count = 0
    updates = 0
    ceiling = 0
    match form.action_type:
        case ActionType.PAUSE | ActionType.RESUME:
            is_paused = form.action_type is ActionType.PAUSE
            for room in await _read_remaining_rooms(services, form.room_ids):
                count += await actions.set_room_pause(
                    services, operator, room.id, is_paused=is_paused
                )
        case ActionType.BLOCK | ActionType.UNBLOCK:
            is_blocked = form.action_type is ActionType.BLOCK
            for room in _pick_groups(await _read_remaining_rooms(services, form.room_ids)):
                count += await blocks.set_block(
                    services, operator, room.location, is_blocked=is_blocked
                )
        case ActionType.SET:
            changes = _read_changes(form)
            for room in await _read_remaining_rooms(services, form.room_ids):
                count += await actions.set_room_limits(services, operator, room.id, changes)
            ceiling = await _read_lowest_ceiling(services, form.room_ids)
        case ActionType.DRAIN:
            rooms = await _read_remaining_rooms(services, form.room_ids)
            drain = drains.Drain(rooms, form.player_id, _read_cutoff(services, form))
            count, updates = await drains.delete(services, operator, drain)
        case ActionType.REDRIVE | ActionType.DELETE_DEAD as verb:
            cutoff = _read_cutoff(services, form)
            count = await actions.resolve_dead(services, operator, verb, form.room_ids, cutoff)
    return ActionResult(done=form.action_type, count=count, updates=updates, ceiling=ceiling)


async def _read_lowest_ceiling(services: Services, room_ids: Sequence[RoomId]) -> int:
    default = services.guesses.queues[0].ceiling
    rooms = await directory.read_rooms(services, room_ids)
    return min((find_ceiling(room.limits, default) for room in rooms.values()), default=0)


async def _read_remaining_rooms(services: Services, room_ids: Sequence[RoomId]) -> list[Room]:
    """Return the rooms that still exist, in order. ``/deleteme`` may have deleted a private one."""
    rooms = await directory.read_rooms(services, room_ids)
    if not rooms:
        raise HTTPException(404, "The selected rooms no longer exist.")
    return [rooms[room_id] for room_id in room_ids if room_id in rooms]


def _read_cutoff(services: Services, form: ActionForm) -> Cutoff:
    cutoff = Cutoff(form.cutoff_us)
    if not cutoff.fits(services):
        raise HTTPException(400, "This confirmation is out of date. Go back and reload it.")
    return cutoff


def _read_changes(form: ActionForm) -> actions.Changes:
    changes = actions.parse_changes(form.model_dump(exclude_defaults=True))  # skips blank fields
    if not changes:
        raise HTTPException(
            400, "All fields are empty. Go back and enter a limit or choose a plan."
        )
    return changes
