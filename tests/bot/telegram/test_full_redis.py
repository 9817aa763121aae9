from __future__ import annotations

import pytest
from redis.asyncio import Redis

from engine.service.core.context import Services
from testbed.fake_telegram import Chat
from testbed.room import Room
from testbed.waiting import wait_until
from tests.bot.running import RunBot


@pytest.mark.parametrize("migrated_database_url", ["sqlite"], indirect=True)
async def test_process_starts_on_a_full_redis_and_scores_the_waiting_guesses(
    services: Services, redis: Redis, run_bot: RunBot, group: Chat
) -> None:
    room = Room(services, group.id)
    await room.post("/newgame")
    await room.post(await room.secret())
    await redis.config_set("maxmemory", 1)
    try:
        async with run_bot():
            await wait_until(room.is_over, "the guess is scored")
    finally:
        await redis.config_set("maxmemory", 0)
