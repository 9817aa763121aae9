"""Counts what a whole database holds."""

import sqlalchemy as sa

from engine.store.statements import Connection
from engine.store.tables import chats, guesses


async def count_groups_and_guesses(sql: Connection) -> tuple[int, int]:
    """Return the number of groups and of stored guesses. This reads both tables."""
    group_count = await sql.execute(sa.select(sa.func.count()).where(~chats.c.is_private))
    guess_count = await sql.execute(sa.select(sa.func.count()).select_from(guesses))
    return group_count.scalar_one(), guess_count.scalar_one()
