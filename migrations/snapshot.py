"""Copies a database into a new SQLite file, as one consistent snapshot, without blocking writes."""

import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from engine.store.database import Database
from engine.store.postgres import Connector
from engine.store.sqlite import CorruptFileError, find_corruption
from migrations.run import apply_migrations, open_transaction, read_supported_revision
from migrations.schema import WrongSchemaError

Report = Callable[[int, int], None]
"""Receives the number of rows copied so far, and their total."""

_BATCH_SIZE: Final = 5_000
_COMMAND_TIMEOUT_S: Final = 600
"""Ends a backup whose server is unresponsive. The slowest statement counts the rows of a table."""
_SETTINGS: Final = (
    "statement_timeout = 0",
    "lock_timeout = '1min'",
    "idle_in_transaction_session_timeout = '5min'",
    "row_security = off",  # fail, rather than skip the rows that a policy hides
)
_SELECT_TABLES: Final = (
    "SELECT name FROM sqlite_master WHERE type = 'table' AND name != 'alembic_version'"
)
_SELECT_INDEXES: Final = "SELECT name, sql FROM sqlite_master WHERE type = 'index' AND sql NOT NULL"


async def save(source: Database, file: Path, report: Report) -> None:
    """Copy ``source`` into ``file``, which gets the same schema revision.

    Raises:
        CorruptFileError: If ``source`` is a corrupt SQLite file.
        WrongSchemaError: If ``source`` is a PostgreSQL database with no or an unknown revision.
    """
    if source.is_postgresql:
        await _save_postgres(source, file, report)
        return
    copy_file(Path(source.name), file)
    if corruption := find_corruption(file):
        raise CorruptFileError(Path(source.name), corruption)


def copy_file(source: Path, target: Path) -> None:
    """Replace the content of a SQLite file in one transaction: https://sqlite.org/backup.html."""
    with closing(sqlite3.connect(source)) as original, closing(sqlite3.connect(target)) as copy:
        original.backup(copy)


async def _save_postgres(source: Database, file: Path, report: Report) -> None:
    connector = Connector(source.url, _COMMAND_TIMEOUT_S)
    engine = connector.create_engine(poolclass=sa.NullPool, isolation_level="REPEATABLE READ")
    async with engine.begin() as postgres:
        for setting in _SETTINGS:
            await postgres.exec_driver_sql(f"SET LOCAL {setting}")
        await _create_tables(file, await _read_revision(source, postgres))
        with closing(sqlite3.connect(file, isolation_level=None)) as sqlite:
            # A failed copy is discarded, so it needs no journal.
            sqlite.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN")
            # Building an index afterwards is several times faster than updating it for each row.
            indexes = dict(sqlite.execute(_SELECT_INDEXES))
            for name in indexes:
                sqlite.execute(f"DROP INDEX {name}")
            await _copy_rows(postgres, sqlite, report)
            await postgres.commit()  # an open snapshot keeps PostgreSQL from vacuuming
            # SQLite sorts in temporary files, and its default directory may be memory-backed.
            folder = str(file.parent).replace("'", "''")
            sqlite.execute(f"PRAGMA temp_store_directory = '{folder}'")
            for definition in indexes.values():
                sqlite.execute(definition)
            sqlite.commit()


async def _read_revision(source: Database, postgres: AsyncConnection) -> str:
    revision = await read_supported_revision(source, postgres)
    if revision is None:
        raise WrongSchemaError(f"the database {source.name} has no game data; correct DATABASE_URL")
    return revision


async def _create_tables(file: Path, revision: str) -> None:
    database = Database(f"sqlite:///{file}")
    async with open_transaction(database) as sql:
        await apply_migrations(database, sql, revision)


async def _copy_rows(postgres: AsyncConnection, sqlite: sqlite3.Connection, report: Report) -> None:
    tables = [_describe_table(sqlite, name) for (name,) in sqlite.execute(_SELECT_TABLES)]
    total = 0
    for table in tables:  # this also locks the tables against migrations
        total += (
            await postgres.execute(sa.select(sa.func.count()).select_from(table))
        ).scalar_one()
    copied = 0
    for table in tables:
        insert = f"INSERT INTO {table.name} VALUES ({', '.join('?' * len(table.c))})"  # noqa: S608 - our own table
        async with postgres.stream(sa.select(table)) as rows:
            async for batch in rows.partitions(_BATCH_SIZE):
                sqlite.executemany(insert, map(tuple, batch))
                copied += len(batch)
                report(copied, total)


def _describe_table(sqlite: sqlite3.Connection, name: str) -> sa.TableClause:
    """Read a table's columns from the file, because ``tables.py`` may describe a newer revision."""
    columns = sqlite.execute("SELECT name FROM pragma_table_info(?)", [name])
    return sa.table(name, *(sa.column(column) for (column,) in columns))
