"""An idle bot puts little load on Redis and the database."""

import asyncio
from collections import defaultdict

import pytest
from redis.asyncio import Redis

from testbed.fake_telegram import FakeTelegram
from testbed.waiting import wait_until
from tests.bot.running import RunBot


class FastMinute:
    """Simulates one minute of each background loop by skipping its sleeps."""

    def __init__(self) -> None:
        self.begin = asyncio.Event()
        self._clocks_s: dict[object, float] = defaultdict(float)

    async def wait(self, stop: asyncio.Event, seconds: float) -> bool:
        loop = asyncio.current_task()
        self._clocks_s[loop] += seconds
        if self._clocks_s[loop] > 60:
            await stop.wait()
        else:
            await self.begin.wait()
        return stop.is_set()

    def is_over(self) -> bool:
        return min(self._clocks_s.values()) > 60


async def test_idle_bot_makes_few_sql_queries_and_redis_writes(
    run_bot: RunBot,
    telegram: FakeTelegram,
    redis: Redis,
    statements: list[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    minute = FastMinute()
    monkeypatch.setattr("engine.service.core.tasks.is_set_within", minute.wait)
    async with run_bot():
        await wait_until(lambda: telegram.calls["getUpdates", 200], "the bot polls")
        statements.clear()
        await redis.config_resetstat()
        minute.begin.set()
        await wait_until(minute.is_over, "all loops have run for a minute")
        commands = await redis.info("commandstats")
        assert 120 < len(statements) <= 351  # rounds and pauses are checked every second
        assert commands["cmdstat_set"]["calls"] <= 60  # a write costs Valkey an fsync
