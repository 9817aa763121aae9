"""Queries for plans (named sets of room limits) and the global pause."""

from operator import attrgetter

import sqlalchemy as sa

from engine.game.model import LIMITS, Limits
from engine.ids import RoomId
from engine.store.statements import Connection, insert_new, insert_rows, replace_conflicts
from engine.store.tables import global_pause, plans, rooms


async def get_all(sql: Connection) -> dict[str, Limits]:
    """Return a mapping of plan names to limits, sorted by name."""
    found = await sql.execute(sa.select(plans).order_by(plans.c.name))
    return {row.name: Limits(*attrgetter(*LIMITS)(row)) for row in found}


async def save(sql: Connection, name: str, limits: Limits) -> None:
    """Create or overwrite a plan. The caller must sync the new limits to the queues."""
    await insert_rows(sql, plans, [{"name": name, **limits._asdict()}], replace_conflicts)


async def find_room_ids_on_plan(sql: Connection, name: str) -> list[RoomId]:
    """Return the IDs of all rooms on a plan, including those that override its limits."""
    return list((await sql.execute(sa.select(rooms.c.id).where(rooms.c.plan == name))).scalars())


async def save_global_pause(sql: Connection, since_ms: int | None) -> None:
    """Record the start of a global pause. None ends the pause."""
    if since_ms is None:
        await sql.execute(sa.delete(global_pause))
    else:
        await insert_new(sql, global_pause, [{"since_ms": since_ms}])


async def is_globally_paused(sql: Connection) -> bool:
    """Return whether a global pause is set in the database. This doesn't check the queues."""
    return (await sql.execute(sa.select(global_pause))).first() is not None
