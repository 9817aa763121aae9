import asyncio
import re
from typing import Final

import pytest
from alembic.autogenerate import compare_metadata
from alembic.runtime.migration import MigrationContext
from sqlalchemy import Connection, text

from engine.store.database import Database
from engine.store.tables import metadata
from engine.store.urls import parse_database_url
from migrations.run import _LOCK, apply_migrations, check_schema, open_transaction, upgrade
from migrations.schema import WrongSchemaError
from testbed.waiting import wait_until

_POSTGRESQL_DEFINITIONS: Final = """
SELECT indexdef FROM pg_indexes WHERE schemaname = current_schema
UNION SELECT conname || ' ' || pg_get_constraintdef(oid) FROM pg_constraint
WHERE connamespace = current_schema::regnamespace AND contype <> 'n'
"""


async def test_migrations_match_the_table_definitions(database_url: str) -> None:
    first, second = Database(database_url), Database(database_url)
    with pytest.raises(WrongSchemaError, match="codemojex migrate"):
        await check_schema(first)
    await asyncio.gather(upgrade(first), upgrade(second))
    await check_schema(first)

    def is_comparable(_item: object, _name: str, kind: str, *_: object) -> bool:
        """Skip indexes on SQLite, where reflection doesn't report descending columns."""
        return first.is_postgresql or kind != "index"

    def differences(connection: Connection) -> list[object]:
        options = {"compare_type": True, "include_object": is_comparable}
        return list(
            compare_metadata(MigrationContext.configure(connection, opts=options), metadata)
        )

    async with open_transaction(first) as sql:
        assert await sql.run_sync(differences) == []
    await first.close()
    await second.close()


async def test_migrated_indexes_and_constraints_match_a_new_schema(database_url: str) -> None:
    """Alembic compares neither the names of foreign keys nor the conditions of partial indexes."""
    database = Database(database_url)

    def describe(connection: Connection) -> set[str]:
        if database.is_postgresql:
            return set(connection.scalars(text(_POSTGRESQL_DEFINITIONS)))
        schema = connection.scalar(text("SELECT group_concat(sql, ';') FROM sqlite_master"))
        return set(re.findall(r"CONSTRAINT [^)]+|INDEX [^;]+", schema.replace('"', "")))

    await upgrade(database)
    async with open_transaction(database) as sql:
        migrated = await sql.run_sync(describe)
        await sql.run_sync(metadata.drop_all)
        await sql.run_sync(metadata.create_all)
        assert migrated == await sql.run_sync(describe)
    await database.close()


async def test_schema_version_mismatch_is_reported_and_changes_nothing(database_url: str) -> None:
    database = Database(database_url)
    async with database.transaction() as sql:
        await sql.execute(text("CREATE TABLE alembic_version (version_num VARCHAR(32) NOT NULL)"))
        await sql.execute(text("INSERT INTO alembic_version VALUES ('9999')"))
    for look in (upgrade, check_schema):
        with pytest.raises(WrongSchemaError, match=r"revision 9999 .*that last migrated it"):
            await look(database)
    await database.close()


@pytest.mark.parametrize(
    "address",
    [
        "mysql://ana:secret@host/name",
        "secret",
        "postgresql://ana:secret@host:port/name",
        "postgresql://ana:secret@a:1,b:port/name",
    ],
)
def test_invalid_url_is_rejected_without_leaking_it(address: str) -> None:
    with pytest.raises(ValueError, match="expected postgresql://") as refused:
        parse_database_url(address)
    assert "secret" not in str(refused.value)


@pytest.mark.parametrize("host", ["/cloudsql/project:region:instance", "[::1]:5432,[::2]"])
def test_colons_in_socket_path_or_ipv6_address_are_not_parsed_as_port(host: str) -> None:
    assert parse_database_url(f"postgresql://ana@/name?host={host}").query["host"] == host


@pytest.mark.slow
@pytest.mark.parametrize("database_url", ["postgres"], indirect=True)
async def test_upgrade_waits_for_a_long_migration_of_another_process(database_url: str) -> None:
    database = Database(database_url)
    long_waits = text("SELECT 1 FROM pg_locks WHERE clock_timestamp() - waitstart > '3.2s'")
    async with open_transaction(database) as sql:
        await sql.execute(text(f"SELECT pg_advisory_xact_lock({_LOCK})"))
        upgrading = asyncio.create_task(upgrade(database))
        await wait_until(lambda: sql.scalar(long_waits), "it has outlasted the lock timeouts")
    await upgrading
    await check_schema(database)
    await database.close()


@pytest.mark.parametrize("database_url", ["postgres"], indirect=True)
async def test_public_api_role_of_supabase_has_no_access_to_the_tables(database_url: str) -> None:
    database = Database(database_url)
    grants = text(
        "SELECT table_name FROM information_schema.table_privileges WHERE grantee = 'anon'"
    )
    async with open_transaction(database) as sql:
        await sql.execute(text("CREATE ROLE anon"))
        await sql.execute(text("ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon"))
        await sql.execute(text("CREATE TABLE of_another_program ()"))
        await apply_migrations(database, sql)
        assert set(await sql.scalars(grants)) == {"of_another_program"}
        await sql.rollback()  # all databases share the role
    await database.close()
