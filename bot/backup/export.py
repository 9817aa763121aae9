"""Streams the rows of a database as CSV, from one consistent snapshot, without blocking writes.

Both databases write the same format: UTF-8 without a header, in which every value is quoted and
NULL is empty. Booleans are 0 or 1.
"""

import asyncio
import csv
import io
import sqlite3
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Final

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from engine.store import tables
from engine.store.database import Database
from engine.store.sqlite import CorruptFileError
from migrations.schema import REVISION, WrongSchemaError, find_newest_revision
lazy from engine.store.postgres import Connector, get_driver_connection, lift_transaction_timeout
lazy from migrations.run import check_revision, reflect_tables  # Alembic is slow to import

type Write = Callable[[bytes], object]

_BATCH_SIZE: Final = 2_000
_SILENCE_S: Final = 600
"""The timeout after which a backup fails because its server is unresponsive."""
_SETTINGS: Final = (
    "statement_timeout = 0",
    "lock_timeout = '1min'",
    "idle_in_transaction_session_timeout = '5min'",
    "row_security = off",  # fail, rather than skip the rows that a policy hides
)


class SqliteSnapshot:
    """A read transaction on a SQLite file."""

    def __init__(self, sqlite: sqlite3.Connection, revision: str) -> None:
        self._sqlite = sqlite
        self.revision: Final = revision
        self.tables: Final = describe_tables(revision)

    async def export(self, table: sa.Table, write: Write) -> int:
        """Pass all rows of a table to ``write``, and return their number."""
        count = 0
        for rows in select_batches(self._sqlite, table):
            write(encode_rows(rows))
            count += len(rows)
            await asyncio.sleep(0)  # lets Ctrl-C end the backup
        return count


class PostgresSnapshot:
    """A REPEATABLE READ transaction on PostgreSQL."""

    def __init__(self, sql: AsyncConnection, revision: str, watchdog: asyncio.Timeout) -> None:
        self._sql = sql
        self._watchdog = watchdog
        self.revision: Final = revision
        self.tables: Final = describe_tables(revision)

    async def export(self, table: sa.Table, write: Write) -> int:
        """Pass all rows of a table to ``write``, and return their number."""

        async def receive(data: bytes) -> None:
            self._watchdog.reschedule(asyncio.get_running_loop().time() + _SILENCE_S)
            write(data)

        columns = [each.cast(sa.Integer) if _is_flag(each) else each for each in table.c]
        query = str(sa.select(*columns).compile(dialect=self._sql.dialect))
        driver = await get_driver_connection(self._sql)
        status = await driver.copy_from_query(query, output=receive, format="csv", force_quote=True)
        return int(status.removeprefix("COPY "))


type Snapshot = SqliteSnapshot | PostgresSnapshot


@asynccontextmanager
async def open_snapshot(source: Database) -> AsyncIterator[Snapshot]:
    """Begin a snapshot of a database, at any schema revision.

    Raises:
        CorruptFileError: If ``source`` is a corrupt SQLite file.
        WrongSchemaError: If it has no revision, or an unknown one.
    """
    if source.is_postgresql:
        connector = Connector(source.url, command_timeout_s=None)  # a COPY may take any time
        engine = connector.create_engine(poolclass=sa.NullPool, isolation_level="REPEATABLE READ")
        async with asyncio.timeout(_SILENCE_S) as watchdog, engine.begin() as sql:
            yield await _begin_on_postgres(source, sql, watchdog)
        return
    await source.check_integrity()
    with closing(sqlite3.connect(source.name, isolation_level=None)) as sqlite:
        sqlite.execute("BEGIN")
        revision = None
        if sqlite.execute("SELECT 1 FROM sqlite_master WHERE name = 'alembic_version'").fetchone():
            (revision,) = sqlite.execute(str(REVISION)).fetchone() or [None]
        try:
            yield SqliteSnapshot(sqlite, _require_revision(source, revision))
        except sqlite3.DatabaseError as error:
            raise CorruptFileError(Path(source.name), str(error)) from error


async def _begin_on_postgres(
    source: Database, sql: AsyncConnection, watchdog: asyncio.Timeout
) -> PostgresSnapshot:
    await lift_transaction_timeout(sql)
    for setting in _SETTINGS:
        await sql.exec_driver_sql(f"SET LOCAL {setting}")
    revision = None
    if await sql.scalar(sa.text("SELECT to_regclass('alembic_version') IS NOT NULL")):
        revision = await sql.scalar(REVISION)
    snapshot = PostgresSnapshot(sql, _require_revision(source, revision), watchdog)
    # Keep migrations from changing a table before it has been exported.
    await sql.exec_driver_sql(f"LOCK TABLE {', '.join(snapshot.tables)} IN ACCESS SHARE MODE")
    return snapshot


def _require_revision(source: Database, revision: str | None) -> str:
    if revision is None:
        raise WrongSchemaError(f"the database {source.name} has no game data; correct DATABASE_URL")
    if revision != find_newest_revision():
        check_revision(f"the database {source.name}", revision)
    return revision


def describe_tables(revision: str) -> Mapping[str, sa.Table]:
    """Return the tables of a known schema revision, by name."""
    if revision == find_newest_revision():
        return tables.metadata.tables
    return reflect_tables(revision)


def _is_flag(column: sa.ColumnElement[object]) -> bool:
    return isinstance(column.type, sa.Boolean)


def select_batches(sqlite: sqlite3.Connection, table: sa.Table) -> Iterator[list[Sequence[object]]]:
    """Yield the rows of a table, with the columns in the order of ``table``."""
    cursor = sqlite.execute(str(sa.select(table)))
    while rows := cursor.fetchmany(_BATCH_SIZE):
        yield rows


def encode_rows(rows: Sequence[Sequence[object]]) -> bytes:
    """Write rows as PostgreSQL's ``COPY`` does with ``FORCE_QUOTE``."""
    text = io.StringIO()
    csv.writer(text, quoting=csv.QUOTE_NOTNULL, lineterminator="\n").writerows(rows)
    return text.getvalue().encode()
