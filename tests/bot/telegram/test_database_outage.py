"""Recovery when PostgreSQL accepts connections, but old ones stall or the tables are missing."""

import asyncio

import asyncpg
import pytest
from pydantic import SecretStr
from sqlalchemy import make_url

from engine.store.postgres import SERVER_SETTINGS
from testbed.fake_telegram import Chat, User
from testbed.rounds import start_round, wait_for_score
from testbed.servers.postgres import PostgresServer
from testbed.servers.proxy import Proxy
from testbed.waiting import MAX_RECOVERY_S, wait_until
from tests.bot.running import RunBot
from tests.support.bugs import capture_logs
from tests.support.databases import on_postgres


@pytest.mark.slow
@on_postgres
async def test_guess_gets_a_reply_even_if_a_dead_connection_holds_the_round_lock(
    run_bot: RunBot, postgres: PostgresServer, migrated_database_url: str, group: Chat, ana: User
) -> None:
    name = make_url(migrated_database_url).database
    async with Proxy(postgres.socket_path) as proxy:
        url = SecretStr(f"postgresql://postgres@127.0.0.1:{proxy.port}/{name}")
        async with run_bot(database_url=url) as bot:
            _, wrong = await start_round(bot, group, ana)
            other_worker = await asyncpg.connect(
                url.get_secret_value(), server_settings=SERVER_SETTINGS
            )
            await other_worker.execute("BEGIN; SELECT id FROM rounds FOR NO KEY UPDATE")
            proxy.stall()
            await group.send(ana, wrong)
            await asyncio.wait_for(wait_for_score(group), MAX_RECOVERY_S)
            other_worker.terminate()


@pytest.mark.slow
@on_postgres
async def test_bot_outlasts_a_renamed_schema_and_scores_the_guess_afterwards(
    run_bot: RunBot,
    migrated_database_url: str,
    group: Chat,
    ana: User,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("bot.runtime.installation._CHECK_S", 0.05)
    async with run_bot() as bot:
        _, wrong = await start_round(bot, group, ana)
        operator = await asyncpg.connect(migrated_database_url.replace("+asyncpg", ""))
        with capture_logs() as logs:
            await operator.execute("ALTER SCHEMA public RENAME TO away")
            await group.send(ana, wrong)
            await wait_until(
                lambda: any(log.get("step") == "_claim_redis" for log in logs), "the check fails"
            )
        await operator.execute("ALTER SCHEMA away RENAME TO public")
        await operator.close()
        await asyncio.wait_for(wait_for_score(group), MAX_RECOVERY_S)
