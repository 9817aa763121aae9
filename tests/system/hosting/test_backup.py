"""Backups work with the restrictions of managed servers."""

from pathlib import Path
from subprocess import Popen

import pytest
from redis.asyncio import Redis

from bot.composition.services import open_services
from bot.settings import load_settings
from testbed.room import Room, score_all
from testbed.servers.hosting import Certificate, run_pgbouncer
from testbed.servers.postgres import PostgresServer
from tests.bot.cli.program import run

pytestmark = pytest.mark.slow

RULES = "+@all -@dangerous +info ~emq:* ~*codemojex* &*codemojex*"


async def test_backup_and_restore_work_through_a_pooler_with_a_redis_that_forbids_sync(
    program_server: Popen[str],
    postgres: PostgresServer,
    certificate: Certificate,
    redis: Redis,
    redis_url: str,
    *,
    tmp_path: Path,
) -> None:
    await redis.execute_command("ACL SETUSER backup on >hunter2", *RULES.split())
    restricted = redis_url.replace("://", "://backup:hunter2@")
    old, new = postgres.create_database(), postgres.create_database()
    with run_pgbouncer(postgres, "transaction", certificate) as port:
        pooler = f"postgresql://bot:hunter2@localhost:{port}"
        urls = (restricted, f"{pooler}/{old}")
        async with open_services(load_settings(), *urls, is_migrating=True) as services:
            room = Room(services)
            await room.post("/newgame")
            await room.post(await room.wrong())
        for command, name, number in (("backup", old, 0), ("restore", new, 1)):
            environment = {
                "REDIS_URL": f"{restricted}?db={number}",
                "DATABASE_URL": f"{pooler}/{name}",
                "CODEMOJEX_REDIS_MAY_LOSE_GUESSES": "true",
            }
            assert (await run(program_server, tmp_path, environment, command, "a.zip")).error == ""
    await redis.acl_deluser("backup")
    async with open_services(load_settings(), f"{redis_url}?db=1", postgres.url(new)) as services:
        assert await score_all(services) == 1
