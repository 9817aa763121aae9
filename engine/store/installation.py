"""The identity of the installation that a database belongs to."""

import secrets
from dataclasses import dataclass

import sqlalchemy as sa

from engine.store.statements import Connection, insert_new
from engine.store.tables import installation


@dataclass(frozen=True, slots=True)
class Installation:
    """The identity that ties a database and a Redis to one bot.

    ``id`` is random. ``bot_ref`` is Telegram's ID of the bot, which a new token keeps.
    """

    id: str
    bot_ref: int


async def find(sql: Connection) -> Installation | None:
    """Return the database's installation, or None if no bot has run on it yet."""
    found = await sql.execute(sa.select(installation.c.id, installation.c.bot_ref))
    row = found.mappings().first()
    if row is None:
        return None
    return Installation(**row)


async def create(sql: Connection, bot_ref: int) -> str:
    """Create the installation unless the database has one. Return its ID."""
    row = {"singleton": True, "id": secrets.token_hex(16), "bot_ref": bot_ref}
    await insert_new(sql, installation, [row])
    found = await sql.execute(sa.select(installation.c.id))
    return str(found.scalar_one())
