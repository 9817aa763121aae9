from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from bot.runtime import queues
from bot.telegram.client.api import open_bot
from engine.service.core.capacity import Capacity
from engine.service.core.context import Services
from engine.store.tables import metadata
from testbed.fake_telegram import FakeTelegram
from testbed.fake_telegram.webhook import Webhook
from tests.bot.running import make_settings
from tests.system.restart.evening import CAPS, Evening, Setup, StartEvening
from tests.system.restart.stepped_bot import Clock, SteppedBot, UpdateMode


@pytest.fixture
async def start_evening(
    services: Services, telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[StartEvening]:
    """Each call empties the servers, so that an example depends on no other."""
    clock = Clock(services)
    monkeypatch.setattr(services.clock, "now_ms", clock.now_ms)
    monkeypatch.setattr("bot.telegram.inbound.receiving.webhook.time", clock)
    # Telegram neither waits nor posts by itself.
    monkeypatch.setattr("testbed.fake_telegram.methods._MAX_POLL_MS", 0)
    monkeypatch.setattr("testbed.fake_telegram.updates._QUICK_REPEAT_S", 0)
    monkeypatch.setattr(Webhook, "push", lambda *_: None)

    async def start(setup: Setup, mode: UpdateMode) -> Evening:
        await telegram.updates.set_webhook(None)
        telegram.updates._updates.clear()
        telegram.faults.clear()
        await services.redis.flushall()
        async with services.database.transaction() as sql:
            for table in reversed(metadata.sorted_tables):
                await sql.execute(table.delete())
        stepped = SteppedBot(set_limits(services, telegram, setup.tiny), telegram, bot, clock, mode)
        evening = Evening(stepped, setup.kind)
        await evening.start()
        return evening

    async with open_bot(make_settings(telegram)) as bot:
        await bot.initialize()
        yield start
        await services.background.cancel()


def set_limits(services: Services, telegram: FakeTelegram, tiny: dict[str, int]) -> Services:
    capacity = Capacity(**{name: tiny[name] for name in Capacity._fields if name in tiny})
    config = make_settings(telegram, **{name: tiny[name] for name in CAPS if name in tiny})
    return replace(
        services,
        capacity=capacity,
        updates=queues.build_update_queues(services.redis, config, 1, capacity),
        guesses=queues.build_guess_queues(services.redis, config, 1),
    )
