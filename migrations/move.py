"""Copies all data from a SQLite file into PostgreSQL or another SQLite file, in one transaction."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from engine.store.database import Database
from engine.store.statements import Connection, NewRows, insert_together
from engine.store.tables import metadata
from migrations.run import apply_migrations, lock_migrations, open_transaction
from migrations.snapshot import Report, copy_file

_BATCH_SIZE: Final = 2_000
_SELECT_DEFERRABLE: Final = sa.text(
    "SELECT format('DROP INDEX %s', indexrelid::regclass), pg_get_indexdef(indexrelid) "
    "FROM pg_index WHERE indrelid = to_regclass(:table) AND NOT indisunique UNION ALL "
    "SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname), "
    "format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, "
    "pg_get_constraintdef(oid)) "
    "FROM pg_constraint WHERE conrelid = to_regclass(:table) AND contype = 'f'"
)
"""Selects the statements that drop and recreate a table's plain indexes and foreign keys.

Creating them after the rows is several times faster:
https://www.postgresql.org/docs/current/populate.html#POPULATE-RM-INDEXES
"""


class PostgresTarget:
    """A transaction on the destination PostgreSQL database that holds the migration lock."""

    def __init__(self, source: Database, database: Database, sql: AsyncConnection) -> None:
        self._source = source
        self._database = database
        self._sql = sql

    async def has_rows(self) -> bool:
        """Return whether any application table has rows. The schema may be old or missing."""
        return await _has_rows(self._sql)

    async def prepare(self) -> None:
        """Create the tables."""
        await apply_migrations(self._database, self._sql)

    async def copy_rows(self, report: Report) -> dict[str, int]:
        """Copy all tables in batches, and return the resulting row counts."""
        copied = 0
        async with self._source.reading() as sqlite:
            total = sum((await count_rows(sqlite)).values())
            for table in metadata.sorted_tables:
                deferred = (
                    await self._sql.execute(_SELECT_DEFERRABLE, {"table": table.name})
                ).all()
                for drop, _ in deferred:
                    await self._sql.exec_driver_sql(drop)
                rows = await sqlite.execute(sa.select(table))
                for batch in rows.partitions(_BATCH_SIZE):
                    cleaned = [_clean_row(table, row) for row in batch]
                    await insert_together(self._sql, NewRows(table, cleaned))
                    copied += len(batch)
                    report(copied, total)
                await self._sql.exec_driver_sql(f"ANALYZE {table.name}")
                for _, create in deferred:
                    await self._sql.exec_driver_sql(create)
        return await count_rows(self._sql)

    async def commit(self) -> None:
        await self._sql.commit()


class SqliteTarget:
    """The destination SQLite file, which is not touched before ``commit``."""

    def __init__(self, source: Database, database: Database) -> None:
        self._source = source
        self._database = database
        self._file = Path(database.name)

    async def has_rows(self) -> bool:
        """Return whether the file holds data. A corrupt file counts, as some may be recoverable."""
        if self._database.is_missing:
            return False
        try:
            async with open_transaction(self._database) as sql:
                return await _has_rows(sql)
        except sa.exc.DatabaseError:
            return True

    async def prepare(self) -> None:
        """Create the file's directory."""
        self._file.parent.mkdir(parents=True, exist_ok=True)

    async def copy_rows(self, _report: Report) -> dict[str, int]:
        """Return the row counts of the source, because ``commit`` copies it page by page."""
        async with self._source.reading() as sql:
            return await count_rows(sql)

    async def commit(self) -> None:
        copy_file(Path(self._source.name), self._file)


type Target = PostgresTarget | SqliteTarget


@asynccontextmanager
async def open_target(source: Database, database: Database) -> AsyncIterator[Target]:
    """Start a copy of ``source`` into ``database``. An error before ``commit`` rolls it back."""
    if not database.is_postgresql:
        yield SqliteTarget(source, database)
        return
    async with open_transaction(database) as sql:
        await lock_migrations(sql)
        # The caller restores Redis while this transaction is open, which may take minutes.
        await sql.exec_driver_sql("SET LOCAL idle_in_transaction_session_timeout = '1h'")
        yield PostgresTarget(source, database, sql)


async def _has_rows(sql: AsyncConnection) -> bool:
    names = await sql.run_sync(lambda connection: sa.inspect(connection).get_table_names())
    for name in metadata.tables.keys() & names:
        if await sql.scalar(sa.select(sa.exists().select_from(sa.table(name)))):
            return True
    return False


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
