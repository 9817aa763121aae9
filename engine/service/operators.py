"""Operators change levers and plans, and pause rooms. Rows change first, then the queue."""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from engine.game.messages import AdminAction, Message
from engine.game.model import Levers, Room
from engine.ids import RoomId
from engine.service.levers import sync_levers
from engine.service.requests import run_operator_command
from engine.service.rooms import save_pauses
from engine.service.services import Services
from engine.store.plans import (
    find_room_ids_on_plan,
    get_plans,
    is_globally_paused,
    save_global_pause,
    save_plan,
)
from engine.store.rooms import update_room
from engine.store.statements import Connection

PLAN_NAME: Final = re.compile(r"[a-z][a-z0-9-]{0,31}", re.ASCII)


class UnknownPlanError(LookupError):
    def __init__(self, name: str, known: Mapping[str, Levers]) -> None:
        super().__init__(f"there is no plan {name!a}; there are {', '.join(known) or 'none yet'}")


async def set_room_levers(
    services: Services, room_id: RoomId, changes: Mapping[str, int | str | None]
) -> None:
    """Change levers or the ``plan`` of a room. A lever that becomes None is that of the plan."""

    async def change(sql: Connection, room: Room, _now_ms: int) -> None:
        plan = changes.get("plan")
        plans = await get_plans(sql)
        if plan is not None and plan not in plans:
            raise UnknownPlanError(str(plan), plans)
        await update_room(sql, room.id, **changes)

    await run_operator_command(services, room_id, change)


async def set_plan(
    services: Services, name: str, changes: Mapping[str, int | None]
) -> list[RoomId]:
    """Create or change a plan, and apply it to its rooms; returns the rooms."""
    async with services.database.transaction() as sql:
        before = (await get_plans(sql)).get(name, Levers())
        await save_plan(sql, name, replace(before, **changes))
        rooms = await find_room_ids_on_plan(sql, name)
    for room in rooms:
        await sync_levers(services, room)
    return rooms


async def set_room_pause(services: Services, room_id: RoomId, *, is_paused: bool) -> None:
    """Pause a room until an operator resumes it, and say so in its chat."""

    async def change(sql: Connection, room: Room, now_ms: int) -> Message | None:
        if room.paused_by_operator == is_paused:
            return None
        await save_pauses(sql, replace(room, paused_by_operator=is_paused), now_ms)
        return AdminAction("paused" if is_paused else "resumed", by_operator=True)

    await run_operator_command(services, room_id, change)


async def set_global_pause(services: Services, *, is_paused: bool) -> None:
    """Stop or resume scoring in all rooms. Guesses are still accepted, and clocks still run."""
    async with services.database.transaction() as sql:
        await save_global_pause(sql, services.clock.now_ms() if is_paused else None)
    await sync_global_pause(services)


async def sync_global_pause(services: Services) -> None:
    async with services.database.reading() as sql:
        is_paused = await is_globally_paused(sql)
    for lanes in services.guesses.queues:
        if is_paused:
            await lanes.pause_queue()
        else:
            await lanes.resume_queue()
