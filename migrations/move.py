"""Copies all data from SQLite to PostgreSQL in a single transaction."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from engine.store.database import Database
from engine.store.statements import Connection, NewRows, insert_together
from engine.store.tables import metadata
from migrations.run import apply_migrations, lock_migrations, open_transaction

_BATCH_SIZE: Final = 2_000


class Target:
    """A transaction on the destination PostgreSQL database that holds the migration lock."""

    def __init__(self, database: Database, sql: AsyncConnection) -> None:
        self._database = database
        self._sql = sql

    async def has_rows(self) -> bool:
        """Return whether any application table has rows. The schema may be old or missing."""
        names = await self._sql.run_sync(lambda sql: sa.inspect(sql).get_table_names())
        for name in metadata.tables.keys() & names:
            if await self._sql.scalar(sa.select(sa.exists().select_from(sa.table(name)))):
                return True
        return False

    async def migrate(self) -> None:
        await apply_migrations(self._database, self._sql)

    async def copy_rows(self, source: Database, report: Callable[[int], None]) -> None:
        """Copy all tables in batches, and call ``report`` with the size of each batch."""
        async with source.reading() as sqlite:
            for table in metadata.sorted_tables:
                rows = await sqlite.execute(sa.select(table))
                for batch in rows.partitions(_BATCH_SIZE):
                    cleaned = [_clean_row(table, row) for row in batch]
                    await insert_together(self._sql, NewRows(table, cleaned))
                    report(len(batch))
                # Without statistics, PostgreSQL may scan a whole table to check a foreign key.
                await self._sql.exec_driver_sql(f"ANALYZE {table.name}")

    async def count_rows(self) -> dict[str, int]:
        return await count_rows(self._sql)


@asynccontextmanager
async def open_target(database: Database) -> AsyncIterator[Target]:
    """Open a transaction on the destination database. Commit on exit, or roll back on error."""
    async with open_transaction(database) as sql:
        await lock_migrations(sql)
        # The caller restores Redis while this transaction is open, which may take minutes.
        await sql.exec_driver_sql("SET LOCAL idle_in_transaction_session_timeout = '1h'")
        yield Target(database, sql)


async def count_rows(sql: Connection) -> dict[str, int]:
    """Return the row count of each table, keyed by table name."""
    counts = {}
    for name, table in sorted(metadata.tables.items()):
        found = await sql.execute(sa.select(sa.func.count()).select_from(table))
        counts[name] = found.scalar_one()
    return counts


def _clean_row(table: sa.Table, row: Sequence[Any]) -> dict[str, Any]:
    """Convert a row to a dict, removing NUL characters because PostgreSQL rejects them."""
    values = dict(zip(table.c.keys(), row, strict=True))
    for key, value in values.items():
        if isinstance(value, str):
            values[key] = value.replace("\0", "")
    return values
