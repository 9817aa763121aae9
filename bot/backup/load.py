"""Loads the CSV that ``export.py`` writes into an empty database.

Indexes and keys are created after the rows, which is several times faster:
https://www.postgresql.org/docs/current/populate.html#POPULATE-RM-INDEXES
"""

import asyncio
import csv
import io
import sqlite3
import sys
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from functools import partial
from itertools import batched
from pathlib import Path
from typing import IO, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from bot.backup import export
from engine.store.database import Database
from engine.store.postgres import get_driver_connection
from engine.store.tables import metadata
from engine.store.urls import build_sqlite_url
from migrations.run import apply_migrations, open_transaction

_CHUNK_BYTES: Final = 2**18
_BATCH_SIZE: Final = 5_000
_SELECT_SQLITE_INDEXES: Final = (
    "SELECT name, sql FROM sqlite_master WHERE type = 'index' AND sql NOT NULL"
)
_SELECT_POSTGRES_INDEXES: Final = sa.text(
    "WITH ours AS (SELECT to_regclass(unnest(CAST(:tables AS text[]))) AS oid) "
    "SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname), "
    "format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, "
    "pg_get_constraintdef(oid)), contype = 'f' AS is_foreign_key "
    "FROM pg_constraint WHERE conrelid IN (TABLE ours) AND contype IN ('f', 'p', 'u') UNION ALL "
    "SELECT format('DROP INDEX %s', indexrelid::regclass), pg_get_indexdef(indexrelid), false "
    "FROM pg_index WHERE indrelid IN (TABLE ours) "
    "AND indexrelid NOT IN (SELECT conindid FROM pg_constraint) ORDER BY is_foreign_key"
)
"""Selects the statements that drop and recreate each index and key. Foreign keys come last."""


class Rows(NamedTuple):
    """The rows of one table. ``open`` returns them as CSV, with these ``columns``."""

    columns: Sequence[str]
    open: Callable[[], IO[bytes]]


async def fill_sqlite(file: Path, revision: str, tables: Mapping[str, Rows]) -> dict[str, int]:
    """Create a file with the schema of ``revision``, fill it, and return the row counts.

    Raises:
        sqlite3.Error, csv.Error, ValueError: If the rows don't fit the schema, or the disk is full.
    """
    database = Database(build_sqlite_url(file))
    async with open_transaction(database) as sql:
        await apply_migrations(database, sql, revision)
    csv.field_size_limit(sys.maxsize)
    with closing(sqlite3.connect(file, isolation_level=None)) as sqlite:
        # SQLite sorts in temporary files, and its default directory may be memory-backed.
        folder = str(file.parent).replace("'", "''")
        sqlite.execute(f"PRAGMA temp_store_directory = '{folder}'")
        # A failed copy is discarded, so it needs no journal.
        sqlite.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; BEGIN")
        indexes = dict(sqlite.execute(_SELECT_SQLITE_INDEXES))
        for name in indexes:
            sqlite.execute(f"DROP INDEX {name}")
        counts = {name: await _insert(sqlite, name, rows) for name, rows in tables.items()}
        for definition in indexes.values():
            sqlite.execute(definition)
        sqlite.commit()
        sqlite.execute("PRAGMA temp_store_directory = ''")  # it applies to the whole process
        if dangling := sqlite.execute("PRAGMA foreign_key_check").fetchone():
            table, _rowid, parent, _key = dangling
            raise ValueError(f"a row of {table} refers to a missing row of {parent}")
    return counts


async def _insert(sqlite: sqlite3.Connection, name: str, rows: Rows) -> int:
    columns = ", ".join(f'"{column}"' for column in rows.columns)
    values = ", ".join("?" * len(rows.columns))
    insert = f"INSERT INTO {name} ({columns}) VALUES ({values})"  # noqa: S608 - names of our schema
    count = 0
    with io.TextIOWrapper(rows.open(), "utf-8", newline="") as text:
        reader = csv.reader(text, quoting=csv.QUOTE_NOTNULL, strict=True)
        for batch in batched(reader, _BATCH_SIZE, strict=False):
            count += sqlite.executemany(insert, batch).rowcount
            await asyncio.sleep(0)  # lets Ctrl-C end the restore
    return count


async def fill_postgres(sql: AsyncConnection, tables: Mapping[str, Rows]) -> dict[str, int]:
    """Fill the empty tables of the newest schema, and return the row counts.

    Raises:
        asyncpg.PostgresError, DBAPIError: If the rows don't fit the schema.
    """
    contents = {name: (rows.columns, _read_chunks(rows)) for name, rows in tables.items()}
    return await _copy_to_postgres(sql, contents)


async def fill_postgres_from_sqlite(sql: AsyncConnection, file: Path) -> None:
    """Like ``fill_postgres``, from a SQLite file with the newest schema."""
    with closing(sqlite3.connect(file)) as sqlite:
        contents = {}
        for name, table in metadata.tables.items():
            chunks = map(export.encode_rows, export.select_batches(sqlite, table))
            contents[name] = table.c.keys(), chunks
        await _copy_to_postgres(sql, contents)


def _read_chunks(rows: Rows) -> Iterator[bytes]:
    with rows.open() as data:
        yield from iter(partial(data.read, _CHUNK_BYTES), b"")


async def _copy_to_postgres(
    sql: AsyncConnection, contents: Mapping[str, tuple[Sequence[str], Iterable[bytes]]]
) -> dict[str, int]:
    indexes = (await sql.execute(_SELECT_POSTGRES_INDEXES, {"tables": list(contents)})).all()
    for drop, _create, _ in reversed(indexes):
        await sql.exec_driver_sql(drop)
    driver = await get_driver_connection(sql)
    counts = {}
    for name, (columns, chunks) in contents.items():
        source = _remove_nul(chunks)
        status = await driver.copy_to_table(name, source=source, columns=columns, format="csv")
        counts[name] = int(status.removeprefix("COPY "))
        await sql.exec_driver_sql(f"ANALYZE {name}")
    for _drop, create, _ in indexes:
        await sql.exec_driver_sql(create)
    return counts


async def _remove_nul(chunks: Iterable[bytes]) -> AsyncIterator[bytes]:
    """SQLite can store NUL characters, but PostgreSQL rejects them."""
    for chunk in chunks:
        yield chunk.replace(b"\0", b"")


async def has_rows(sql: AsyncConnection) -> bool:
    """Return whether any application table has rows. The schema may be old or missing."""
    names = await sql.run_sync(lambda connection: sa.inspect(connection).get_table_names())
    for name in metadata.tables.keys() & names:
        if await sql.scalar(sa.select(sa.exists().select_from(sa.table(name)))):
            return True
    return False


async def is_used(database: Database) -> bool:
    """Like ``has_rows``, but True for a corrupt SQLite file, whose rows may be recoverable."""
    if database.is_missing:
        return False
    try:
        async with open_transaction(database) as sql:
            return await has_rows(sql)
    except sa.exc.DatabaseError:
        if database.is_postgresql:
            raise
        return True


def copy_file(source: Path, target: Path) -> None:
    """Replace the content of a SQLite file in one transaction: https://sqlite.org/backup.html."""
    target.parent.mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(source)) as original, closing(sqlite3.connect(target)) as copy:
        original.backup(copy)
