"""Random rows come out of a backup as they went in, in each direction between the databases."""

import asyncio
from pathlib import Path
from random import Random
from typing import Any, Final

import pytest
import sqlalchemy as sa
from redis.asyncio import Redis
from sqlalchemy.dialects import postgresql, sqlite

from bot.backup import writer
from bot.backup.export import open_snapshot
from bot.backup.reader import open_backup
from bot.runtime.database import connect_database
from bot.settings import load_settings
from engine.store.database import Database
from engine.store.tables import installation, metadata
from engine.store.urls import build_sqlite_url
from migrations.run import apply_migrations, open_transaction
from testbed.servers.postgres import PostgresServer
from tests.support.databases import on_both

pytestmark = pytest.mark.slow

PIECES: Final = [
    *("", " ", "\t", ",", ";", '"', '""', "'", "\n", "\r", "\r\n", "\\", "\\N", "\n\\.\n"),
    *("NULL", "007", "1e3", "t", "é", "🍉", "👨‍👩‍👧", "\u2028", "\ufeff", "\x1a", "\x85"),
]
ROWS_PER_TABLE: Final = 25


def draw_value(random: Random, column: sa.Column[Any]) -> object:
    if column.nullable and random.random() < 0.3:
        return None
    match column.type:
        case sa.Boolean():
            return random.random() < 0.5
        case sa.Integer():
            limit = 2**63 if isinstance(column.type, sa.BigInteger) else 2**31
            return random.choice([0, -limit, limit - 1, *random.choices(range(-99, 99), k=5)])
        case _:
            text = "".join(random.choices(PIECES, k=random.randrange(5)))
            if column.name == "body":  # longer than a chunk, and than csv's default limit
                text *= random.choice([1, 100_000])
            return text[: getattr(column.type, "length", None)]


async def fill_at_random(database: Database, random: Random) -> None:
    insert = postgresql.insert if database.is_postgresql else sqlite.insert
    async with open_transaction(database) as sql:
        for table in metadata.sorted_tables:
            parents = {
                key.parent.name: (
                    await sql.scalars(sa.select(key.column).order_by(key.column))
                ).all()
                for key in table.foreign_keys
            }
            for _ in range(1 if table is installation else ROWS_PER_TABLE):
                row = {column.name: draw_value(random, column) for column in table.c}
                for name in sorted(parents):
                    row[name] = None if row[name] is None else random.choice(parents[name])
                await sql.execute(insert(table).on_conflict_do_nothing(), row)


async def read_rows(database: Database) -> dict[str, set[Any]]:
    async with open_transaction(database) as sql:
        return {name: set(await sql.execute(sa.select(it))) for name, it in metadata.tables.items()}


@on_both
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(it, marks=pytest.mark.slow) for it in range(1, 8))]
)
async def test_random_rows_are_restored_unchanged(
    migrated_database_url: str, postgres: PostgresServer, redis: Redis, tmp_path: Path, seed: int
) -> None:
    async with connect_database(migrated_database_url) as source:
        await fill_at_random(source, Random(seed))
        rows = await read_rows(source)
        with (tmp_path / "game.zip").open("wb") as output:
            await writer.write(output, redis, source, was_running=False)
    assert all(rows.values())

    with open_backup(load_settings(tmp_path / "data"), tmp_path / "game.zip") as backup:
        keys = backup.check_keys()
        async with connect_database(build_sqlite_url(await backup.build_sqlite(keys))) as copy:
            assert await read_rows(copy) == rows
        async with connect_database(postgres.url(postgres.create_database())) as copy:
            async with open_transaction(copy) as sql:
                await apply_migrations(copy, sql)
                await backup.fill_postgres(sql, keys)
            assert await read_rows(copy) == rows


async def test_migration_restore_and_backup_outlast_the_servers_transaction_timeout(
    postgres: PostgresServer,
) -> None:
    name = postgres.create_database()
    postgres.execute(f"ALTER DATABASE {name} SET transaction_timeout = '1s'")
    async with connect_database(postgres.url(name)) as database:
        async with open_transaction(database) as sql:  # a restore uses it too
            await sql.exec_driver_sql("SELECT pg_sleep(1.2)")
            await apply_migrations(database, sql)
        async with open_snapshot(database) as snapshot:
            await asyncio.sleep(1.2)  # a slow destination
            assert await snapshot.export(installation, print) == 0
