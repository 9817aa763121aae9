"""Stores which installation a database belongs to."""

import secrets
from typing import Final, NamedTuple

import sqlalchemy as sa

from engine.store.statements import Connection, insert_new
from engine.store.tables import installation


class Installation(NamedTuple):
    """Links a database and a Redis instance to one Telegram bot.

    ``id`` is randomly generated. ``tg_bot_id`` stays the same when the bot token is rotated.
    """

    id: str
    tg_bot_id: int


_SELECT_IDENTITY: Final = sa.text(
    "WITH renamed (singleton, id, tg_bot_id) AS (SELECT * FROM installation) "
    "SELECT id, tg_bot_id FROM renamed"
).columns(installation.c.id, installation.c.tg_bot_id)
"""Selects columns by position, because it runs before migration 0016 has renamed one of them."""


async def find(sql: Connection) -> Installation | None:
    """Return the installation record, or None if no bot has used this database yet."""
    found = await sql.execute(_SELECT_IDENTITY)
    row = found.mappings().first()
    if row is None:
        return None
    return Installation(**row)


async def create(sql: Connection, tg_bot_id: int) -> str:
    """Create the installation record if it doesn't exist, and return its ID."""
    row = {"singleton": True, "id": secrets.token_hex(16), "tg_bot_id": tg_bot_id}
    await insert_new(sql, installation, [row])
    found = await sql.execute(sa.select(installation.c.id))
    return str(found.scalar_one())
