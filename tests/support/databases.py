"""Chooses and migrates the database of a test."""

import pytest

from engine.store.database import Database
from migrations.run import upgrade

on_postgres = pytest.mark.parametrize("migrated_database_url", ["postgres"], indirect=True)
on_both = pytest.mark.parametrize("migrated_database_url", ["sqlite", "postgres"], indirect=True)


async def migrate(url: str) -> None:
    database = Database(url)
    await upgrade(database)
    await database.close()
