"""Opens the ``samples`` of an earlier release with this version."""

from collections.abc import AsyncIterator, Sequence
from typing import Any

import pytest
import sqlalchemy as sa
from alembic import command

from bot.composition.services import open_services
from bot.settings import load_settings
from engine.service.core.context import Services
from engine.store.database import Database
from migrations.run import _config, open_transaction


def _restore_rows(sql: sa.Connection, samples: dict[str, Any], changes: Sequence[str]) -> None:
    command.upgrade(_config(sql), samples["revision"])
    metadata = sa.MetaData()
    for name, rows in samples["rows"].items():
        if rows:
            sql.execute(sa.Table(name, metadata, autoload_with=sql).insert(), rows)
    for statement in changes:
        sql.exec_driver_sql(statement)


@pytest.fixture
def changes() -> list[str]:
    """Statements to run on the old rows before the upgrade."""
    return []


@pytest.fixture
async def upgraded(
    redis: Any, redis_url: str, database_url: str, samples: dict[str, Any], changes: list[str]
) -> AsyncIterator[Services]:
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(_restore_rows, samples, changes)
    await database.close()
    for words in samples["redis"]:
        await redis.execute_command(*words)
    settings = load_settings()
    async with open_services(settings, redis_url, database_url, is_migrating=True) as services:
        yield services
