"""Managed PostgreSQL: provider URLs, TLS, connection poolers and no superuser."""

import asyncio
from collections.abc import Iterator
from urllib.parse import quote

import psutil
import pytest
from pydantic import SecretStr
from sqlalchemy import make_url, text

from bot.errors import ProgramError
from bot.runtime.database import open_database
from bot.settings import load_settings
from engine.store.database import Database
from engine.store.urls import build_dsn, find_ignored_options, parse_database_url
from testbed.fake_telegram import Chat, User
from testbed.rounds import start_round
from testbed.servers.hosting import Certificate, run_pgbouncer
from testbed.servers.postgres import PostgresServer
from testbed.waiting import wait_until
from tests.bot.running import RunBot
from tests.support.bugs import capture_logs
from tests.support.databases import on_postgres

pytestmark = pytest.mark.slow


on_empty_postgres = pytest.mark.parametrize("database_url", ["postgres"], indirect=True)
SHOW_TIMEOUT = text("SHOW lock_timeout")


@pytest.fixture
def pooler(postgres: PostgresServer, certificate: Certificate) -> Iterator[str]:
    """The URL of PgBouncer in transaction mode, without a database."""
    with run_pgbouncer(postgres, "transaction", certificate) as port:
        yield f"postgresql://bot:hunter2@localhost:{port}"


async def start(url: str) -> None:
    earlier = list_sockets()
    try:
        async with open_database(load_settings(), url, is_migrating=True):
            pass
    finally:
        # After a rejected login, asyncpg doesn't wait for the TLS shutdown, and uvloop fails if
        # the loop is closed during it.
        await wait_until(lambda: list_sockets() <= earlier, "the connections are closed")


def list_sockets() -> set[int]:
    return {connection.fd for connection in psutil.Process().net_connections("tcp")}


@pytest.mark.parametrize(
    ("address", "dsn", "ignored"),
    [
        ("postgres://bot:a#b?c[@db/game", "postgresql://bot:a%23b%3Fc%5B@db/game", []),
        ("postgres://bot@srv:a@db/game", "postgresql://bot%40srv:a@db/game", []),
        ("postgresql://db/game?ssl=true", "postgresql://db/game?sslmode=require", []),
        ("postgresql://db/game?options=a%3Db", "postgresql://db/game?options=a%3Db", []),
        (
            "postgresql://db/game?pgbouncer=true&supa=x",
            "postgresql://db/game",
            ["pgbouncer", "supa"],
        ),
        (
            "postgresql://db/game?target_session_attrs=standby",
            "postgresql://db/game",
            ["target_session_attrs"],
        ),
    ],
)
def test_provider_url_is_translated_for_the_driver(
    address: str, dsn: str, ignored: list[str]
) -> None:
    url = parse_database_url(address)
    assert build_dsn(url) == dsn
    assert find_ignored_options(url) == ignored


async def test_second_host_is_used_if_the_first_is_down(pooler: str) -> None:
    hosts = pooler.replace("@", "@127.0.0.1:1,")
    database = Database(f"{hosts}/postgres?target_session_attrs=read-write")
    assert database.ignored_options == []
    assert "PostgreSQL" in await database.read_version()
    await database.close()


@on_empty_postgres
async def test_database_owner_can_migrate_without_superuser_rights(
    postgres: PostgresServer, database_url: str
) -> None:
    name = make_url(database_url).database
    postgres.execute(f"CREATE ROLE {name} LOGIN; ALTER DATABASE {name} OWNER TO {name}")
    await start(database_url.replace("postgres@", f"{name}@"))
    owner = postgres.execute("SELECT tableowner FROM pg_tables WHERE tablename = 'rooms'", name)
    assert owner == name


@on_empty_postgres
async def test_provider_url_migrates_through_pooler_and_warns_about_channel_binding(
    pooler: str, database_url: str, certificate: Certificate
) -> None:
    name = make_url(database_url).database
    options = f"sslmode=verify-full&sslrootcert={quote(str(certificate.file))}"
    with capture_logs() as logs:
        await start(f"{pooler}/{name}?{options}&channel_binding=require")
    assert [log["option"] for log in logs] == ["channel_binding"]


@on_postgres
@pytest.mark.parametrize("mode", ["session", "transaction"])
async def test_round_is_played_through_a_pooler(  # noqa: PLR0917 - fixtures
    postgres: PostgresServer,
    migrated_database_url: str,
    certificate: Certificate,
    mode: str,
    run_bot: RunBot,
    group: Chat,
    ana: User,
) -> None:
    name = make_url(migrated_database_url).database
    with run_pgbouncer(postgres, mode, certificate) as port:
        url = SecretStr(f"postgresql://bot@localhost:{port}/{name}?sslmode=require")
        async with run_bot(database_url=url) as bot:
            right, _ = await start_round(bot, group, ana)
            await group.send(ana, right)
            await group.wait_for("cracked it!")


async def test_concurrent_statements_share_the_sessions_of_a_pooler(pooler: str) -> None:
    database = Database(f"{pooler}/postgres", pool_size=4)

    async def count_to(limit: int) -> None:
        query = text(f"SELECT {limit} - cardinality(CAST(:numbers AS bigint[]))")
        for number in range(limit):
            async with database.reading() as sql:
                found = await sql.execute(query, {"numbers": [0] * number})
            assert found.scalar() == limit - number

    await asyncio.gather(*map(count_to, range(5, 13)))
    await database.close()


async def test_timeouts_apply_behind_pooler_without_leaking_into_shared_sessions(
    pooler: str,
) -> None:
    database = Database(f"{pooler}/postgres")
    async with database.transaction() as sql:
        assert (await sql.execute(SHOW_TIMEOUT)).scalar() == "750ms"
    async with database.reading() as sql:
        assert (await sql.execute(SHOW_TIMEOUT)).scalar() == "0"
    await database.close()


async def test_direct_connection_keeps_session_settings_and_prepared_statements(
    postgres: PostgresServer,
) -> None:
    database = Database(postgres.url("postgres"))
    async with database.reading() as sql:
        assert (await sql.execute(SHOW_TIMEOUT)).scalar() == "750ms"
        prepared = await sql.execute(text("SELECT statement FROM pg_prepared_statements"))
    await database.close()
    assert SHOW_TIMEOUT.text in prepared.scalars()


@pytest.mark.parametrize(
    ("host", "options"),
    [
        ("localhost", "sslmode=verify-full"),
        ("localhost", "sslmode=require&sslrootcert=system"),
        ("127.0.0.1", "sslmode=verify-full&sslrootcert={file}"),
    ],
)
async def test_unverified_certificate_is_rejected_with_suggested_fix(
    pooler: str, certificate: Certificate, host: str, options: str
) -> None:
    url = f"{pooler}/postgres?{options}".format(file=certificate.file)
    with pytest.raises(ProgramError, match=r"set sslrootcert=/PATH/ca\.pem in DATABASE_URL"):
        await start(url.replace("localhost", host))


async def test_error_identifies_option_rejected_by_pooler(pooler: str) -> None:
    with pytest.raises(ProgramError, match="remove it from DATABASE_URL"):
        await start(f"{pooler}/postgres?sslmode=require&options=-cwork_mem%3D1MB")
