"""Taps that 0.21.0 has queued move to the journal when its data is migrated or restored."""

import json
from pathlib import Path
from subprocess import Popen

import pytest
from alembic import command

from bot.composition.services import open_services
from bot.settings import load_settings
from bot.telegram.buttons import callback_data
from bot.telegram.inbound.parsing.envelopes import read_envelope
from bot.telegram.inbound.routing.update_queue import build_job
from engine import ids, redis_keys
from engine.service.core.context import Services
from engine.store.database import Database
from migrations.run import _config, open_transaction
from tests.bot.cli.program import run
from tests.bot.running import HOME, open_home

pytestmark = pytest.mark.slow

TAP = {
    "update_id": 7,
    "callback_query": {
        "id": "1",
        "from": {"id": 5},
        "data": callback_data.encode(callback_data.AddEmoji(ids.brand(ids.ROUND, 1), 0)),
    },
}


async def queue_tap(services: Services) -> None:
    await services.updates.enqueue_many([build_job(read_envelope(TAP))])


async def read_journal(services: Services) -> list[object]:
    return [json.loads(batch) for batch in await services.redis.hvals(redis_keys.JOURNAL)]


async def create_schema(url: str, revision: str) -> None:
    database = Database(url)
    async with open_transaction(database) as sql:
        await sql.run_sync(lambda connection: command.upgrade(_config(connection), revision))
    await database.close()


@pytest.mark.parametrize("revision", ["0017", "0018"])
@pytest.mark.parametrize("migrator", ["migrate", "up"])
async def test_migration_moves_taps_only_from_the_old_schema(
    program_server: Popen[str],
    services: Services,
    redis_url: str,
    tmp_path: Path,
    *,
    migrator: str,
    revision: str,
) -> None:
    url = f"sqlite:///{tmp_path}/old.sqlite"
    await create_schema(url, revision)
    await queue_tap(services)
    if migrator == "migrate":
        environment = {"REDIS_URL": redis_url, "DATABASE_URL": url}
        assert (await run(program_server, tmp_path, environment, "migrate")).code == 0
    else:
        async with open_services(load_settings(), redis_url, url, is_migrating=True):
            pass
    journal = [[TAP]] if revision == "0017" else []
    assert await read_journal(services) == journal
    assert await services.updates.count_jobs() == 1 - len(journal)


async def test_restore_moves_taps(program_server: Popen[str], tmp_path: Path) -> None:
    async with open_home(tmp_path / HOME) as services:
        await queue_tap(services)
        assert (await run(program_server, tmp_path, {}, "backup", "game.zip")).code == 0
    (tmp_path / HOME).rename(tmp_path / "old")
    assert (await run(program_server, tmp_path, {}, "restore", "game.zip")).code == 0
    async with open_home(tmp_path / HOME) as services:
        assert await read_journal(services) == [[TAP]]
        assert await services.updates.count_jobs() == 0
