from __future__ import annotations

import asyncio

import pytest
from sqlalchemy import text

from engine.store.database import Database
from tests.servers.postgres import PostgresServer


async def test_a_cancelled_statement_leaves_no_answer_to_the_next(postgres: PostgresServer) -> None:
    database = Database(postgres.url("postgres"), pool_size=1)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1), database.transaction() as sql:
            await sql.execute(text("SELECT pg_sleep(60)"))
    async with database.transaction() as sql:
        assert (await sql.execute(text("SELECT 2 AS number"))).one() == (2,)
    await database.close()


async def test_a_cancelled_statement_keeps_no_lock(postgres: PostgresServer) -> None:
    database = Database(postgres.url("postgres"), pool_size=1)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1), database.transaction() as sql:
            await sql.execute(text("SELECT pg_advisory_xact_lock(21), pg_sleep(60)"))
    async with asyncio.timeout(2), database.transaction() as sql:
        await sql.execute(text("SELECT pg_advisory_xact_lock(21)"))
    await database.close()


async def test_a_server_that_was_restarted_costs_no_transaction() -> None:
    with PostgresServer() as server:
        database = Database(server.url("postgres"))
        for _ in range(2):
            async with database.transaction() as sql:
                await sql.execute(text("SELECT 1 AS number"))
            await asyncio.to_thread(server.kill)
            await asyncio.to_thread(server.start)
        await database.close()
