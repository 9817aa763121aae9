"""The documented steps for restoring dumps work, and expose nothing on Supabase."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

import asyncpg
import pytest

from bot.composition.services import open_services
from bot.runtime.database import open_database
from bot.runtime.valkey import EmbeddedValkey
from bot.runtime.valkey.embedded import provide_server
from bot.settings import load_settings
from migrations.schema import WrongSchemaError
from testbed.room import Room, score_all
from testbed.servers.postgres import PostgresServer
from testbed.servers.tools import provide_postgres
from tests.support.databases import migrate

pytestmark = pytest.mark.slow

ROOT: Final = Path(__file__).parents[3]
GUIDE: Final = (ROOT / "docs/backups.md").read_text()
DUMP: Final = 'valkey-cli -h HOST --rdb game-1.rdb && pg_dump -Ox -f game-1.sql "$DATABASE_URL"'
IS_EXPOSED: Final = "SELECT has_table_privilege('anon', 'rounds', 'SELECT')"


@pytest.fixture
async def supabase(postgres: PostgresServer) -> AsyncIterator[str]:
    """The URL of an empty database whose new tables are readable by the Supabase API roles."""
    name = postgres.create_database()
    postgres.execute("CREATE ROLE anon; CREATE ROLE authenticated")
    postgres.execute("ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, authenticated", name)
    yield postgres.url(name)
    postgres.drop_database(name)
    postgres.execute("DROP ROLE anon, authenticated")


async def query(url: str, statement: str) -> object:
    connection = await asyncpg.connect(url)
    try:
        return await connection.fetchval(statement)
    finally:
        await connection.close()


def find_code(word: str) -> str:
    """Return the code block without Docker that contains ``word``."""
    snippets = GUIDE.split("```")[1::2]
    (code,) = [each for each in snippets if word in each and "docker" not in each]
    return code.strip()


async def run_script(script: str, folder: Path, redis_url: str, database_url: str) -> None:
    programs = [Path(sys.executable).parent, provide_postgres(), provide_server().parent]
    environment = {
        "PATH": os.pathsep.join([*map(str, programs), os.defpath]),
        "REDIS_URL": redis_url,
        "DATABASE_URL": database_url,
    }
    script = script.replace("postgresql://USER@HOST/NAME", '"$DATABASE_URL"')
    script = script.replace("-h HOST", f"-s {redis_url.removeprefix('unix://')}")
    shell = await asyncio.create_subprocess_exec("sh", "-ec", script, cwd=folder, env=environment)
    assert await shell.wait() == 0


async def test_dump_restores_into_supabase_and_is_never_exposed(
    postgres: PostgresServer, supabase: str, tmp_path: Path
) -> None:
    old_url = postgres.url(postgres.create_database())
    settings = load_settings()
    with EmbeddedValkey(tmp_path / "old", options={"repl-diskless-sync-delay": "0"}) as old:
        async with open_services(settings, old.url, old_url, is_migrating=True) as services:
            room = Room(services)
            await room.post("/newgame")
            await room.post(await room.wrong())
        await run_script(DUMP, tmp_path, old.url, old_url)
    await run_script(find_code("valkey-check-rdb"), tmp_path, "", "")

    home = tmp_path / "new"
    with EmbeddedValkey(home):
        pass
    place_snapshot = find_code("appendonly.aof.manifest").replace("sudo -u valkey ", "")
    await run_script(place_snapshot.replace("/var/lib/valkey", str(home)), tmp_path, "", "")
    load_dump, finish = find_code("psql -").split(" &&\n", 1)
    with EmbeddedValkey(home) as new:
        await query(supabase, "CREATE TABLE of_another_app ()")
        await run_script(load_dump.replace("deploy/", f"{ROOT}/deploy/"), tmp_path, "", supabase)
        assert not await query(supabase, IS_EXPOSED)
        assert await query(supabase, IS_EXPOSED.replace("rounds", "of_another_app"))
        await run_script(finish, tmp_path, new.url, supabase)
        async with open_services(settings, new.url, supabase) as services:
            assert await score_all(services) == 1


@pytest.mark.parametrize("role", ["anon", "authenticated"])
async def test_any_command_revokes_the_api_access_to_restored_tables(
    supabase: str, role: str
) -> None:
    await migrate(supabase)
    await query(supabase, f"GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}")
    async with open_database(load_settings(), supabase, is_migrating=False):
        assert not await query(supabase, IS_EXPOSED.replace("anon", role))


@pytest.mark.parametrize("end", ["COPY public.guesses", "CREATE INDEX", "ALTER TABLE ONLY"])
async def test_database_from_a_dump_that_broke_off_is_rejected(
    postgres: PostgresServer, tmp_path: Path, end: str
) -> None:
    old_url, new_url = (postgres.url(postgres.create_database()) for _ in range(2))
    await migrate(old_url)
    await run_script('pg_dump -Ox -f game-1.sql "$DATABASE_URL"', tmp_path, "", old_url)
    dump = tmp_path / "game-1.sql"
    dump.write_text(dump.read_text().rpartition(end)[0])
    await run_script('psql -q1 -f game-1.sql "$DATABASE_URL"', tmp_path, "", new_url)
    for is_migrating in (True, False):
        with pytest.raises(WrongSchemaError, match="dump that broke off"):
            async with open_database(load_settings(), new_url, is_migrating=is_migrating):
                pass
