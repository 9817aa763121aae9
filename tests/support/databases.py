"""Chooses and migrates the database of a test."""

import asyncio
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache
from pathlib import Path

import pytest
from sqlalchemy import text

from engine.store.database import Database
from migrations.run import upgrade

BOTH_DATABASES = ["sqlite", pytest.param("postgres", marks=pytest.mark.slow)]
on_postgres = pytest.mark.parametrize("migrated_database_url", ["postgres"], indirect=True)
on_both = pytest.mark.parametrize("migrated_database_url", BOTH_DATABASES, indirect=True)


async def migrate(url: str) -> None:
    database = Database(url)
    await upgrade(database)
    await database.close()


@cache
def build_migrated_sqlite() -> bytes:
    """Return the content of an empty database with the newest schema. This runs an event loop."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "template.sqlite")
        asyncio.run(migrate(f"sqlite:///{path}"))
        return path.read_bytes()


@asynccontextmanager
async def lock_table(database: Database, name: str) -> AsyncIterator[None]:
    """Block all reads and writes of a PostgreSQL table."""
    async with database.transaction() as sql:
        await sql.execute(text(f"LOCK TABLE {name}"))
        yield
