"""Previews and runs console actions."""

import asyncio
from dataclasses import dataclass
from typing import Final

from starlette.exceptions import HTTPException

from bot.web.console.queries import ActionForm, ActionQuery
from engine.game.model import LIMITS
from engine.game.operations import ActionType, Operator, Values
from engine.ids import RoomId
from engine.service.core import directory, limits
from engine.service.core.context import Services
from engine.service.operators import actions, overview, status

MAX_ROOMS: Final = 1_000
"""Maximum number of rooms in one bulk action.

Each room needs its own transaction, and proxies typically time out after a minute.
"""


@dataclass(frozen=True, slots=True)
class Target:
    """A room affected by an action, with its number of waiting or dead-lettered guesses.

    ``title`` is None if the room has been deleted.
    """

    id: RoomId
    title: str | None
    guesses: int


async def find_targets(services: Services, query: ActionQuery) -> list[Target]:
    """Return the rooms that an action would affect.

    Raises:
        HTTPException: 404 if no room matches, 400 if more than ``MAX_ROOMS`` do.
    """
    if query.action_type in {ActionType.REDRIVE, ActionType.DELETE_DEAD}:
        dead = await status.read_dead_by_room(services)
        counts = {
            room_id: len(jobs) for room_id, jobs in dead.items() if query.room_id in {None, room_id}
        }
    else:
        counts = await _count_waiting_by_room(services, query)
    if not counts:
        raise HTTPException(404, "No matching rooms were found.")
    if len(counts) > MAX_ROOMS:
        raise HTTPException(
            400, f"Bulk actions are limited to {MAX_ROOMS:,} rooms. Select fewer or use the CLI."
        )
    rooms = await directory.read_rooms(services, counts)
    titles = {room.id: room.title for room in rooms.values()}
    return [Target(room_id, titles.get(room_id), count) for room_id, count in counts.items()]


async def _count_waiting_by_room(services: Services, query: ActionQuery) -> dict[RoomId, int]:
    if query.room_id is not None:
        room = await status.get_room(services, query.room_id)
        room_ids = [room.id]
    else:
        room_ids = await overview.list_matching_rooms(services, query.room_filter, MAX_ROOMS + 1)
    counting = [status.count_waiting(services, room_id, query.player_id) for room_id in room_ids]
    counts = await asyncio.gather(*counting)
    return dict(zip(room_ids, counts, strict=True))


async def run_action(services: Services, operator: Operator, form: ActionForm) -> None:
    """Apply a confirmed action to each room in the form.

    If it fails partway, rooms that were already processed are not rolled back. Draining a whole
    room, rather than one player, also deletes its queued updates.

    Raises:
        HTTPException: 400 if the limits form is empty, or 404 if all the rooms have been deleted.
            Dead-letter actions also work on deleted rooms.
    """
    match form.action_type:
        case ActionType.PAUSE | ActionType.RESUME:
            is_paused = form.action_type is ActionType.PAUSE
            for room_id in await _find_remaining_rooms(services, form):
                await actions.set_room_pause(services, operator, room_id, is_paused=is_paused)
        case ActionType.SET:
            changes = _read_changes(form)
            for room_id in await _find_remaining_rooms(services, form):
                await actions.set_room_limits(services, operator, room_id, changes)
        case ActionType.DRAIN:
            for room_id in await _find_remaining_rooms(services, form):
                if form.player_id is None:
                    await actions.drain_updates(services, operator, room_id)
                await actions.drain(services, operator, room_id, form.player_id)
        case ActionType.REDRIVE:
            await actions.redrive(services, operator, form.room_ids)
        case ActionType.DELETE_DEAD:
            await actions.delete_dead(services, operator, form.room_ids)


async def _find_remaining_rooms(services: Services, form: ActionForm) -> list[RoomId]:
    """Return the IDs of the submitted rooms that still exist.

    ``/deleteme`` may have deleted a private room since the confirmation page was shown.
    """
    rooms = await directory.read_rooms(services, form.room_ids)
    if not rooms:
        raise HTTPException(404, "The selected rooms no longer exist.")
    return [room_id for room_id in form.room_ids if room_id in rooms]


def _read_changes(form: ActionForm) -> Values:
    changes: dict[str, int | str | None] = {}
    for limit in LIMITS:
        text = getattr(form, limit)
        if text:
            changes[limit] = limits.parse_limit(text)
    if form.plan:
        changes["plan"] = None if form.plan == "none" else form.plan
    if not changes:
        raise HTTPException(
            400, "All fields are empty. Go back and enter a limit or choose a plan."
        )
    return changes
