"""A pytest plugin: the fake Telegram, a group with Ana and Ben, and a bot to run there."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import pytest
from pydantic import SecretStr

from bot.composition.process import serve_telegram
from bot.composition.services import open_services
from bot.settings import Settings
from bot.texts.translations import ENGLISH, TRANSLATIONS
from engine.service.core.capacity import Capacity
from testbed.fake_telegram import Chat, FakeTelegram, User
from tests.bot.running import RunBot, make_settings
from tests.support.tasks import running


@pytest.fixture
async def telegram() -> AsyncIterator[FakeTelegram]:
    async with FakeTelegram() as telegram:
        telegram.updates.throttle_s = 0  # tests of these delays set their own
        yield telegram


@pytest.fixture
def ana(telegram: FakeTelegram) -> User:
    return telegram.user("Ana")


@pytest.fixture
def ben(telegram: FakeTelegram) -> User:
    return telegram.user("Ben")


@pytest.fixture
def group(telegram: FakeTelegram, ana: User, ben: User) -> Chat:
    """A supergroup owned by Ana."""
    return telegram.supergroup("Friday Friends", ana, ben)


@pytest.fixture
def run_bot(
    telegram: FakeTelegram,
    redis_url: str,
    migrated_database_url: str,
    monkeypatch: pytest.MonkeyPatch,
    request: pytest.FixtureRequest,
    *,
    capacity: Capacity,
) -> RunBot:
    """A context manager that runs the bot and workers in this process, like ``codemojex up``.

    Its arguments change settings. With ``is_bot=False``, it is like ``codemojex worker``.
    """
    # Publishing the menus in all languages takes 60 calls, and in English alone 16.
    only_english = {ENGLISH: TRANSLATIONS[ENGLISH]}
    monkeypatch.setattr("bot.telegram.client.profile.TRANSLATIONS", only_english)
    if not request.node.get_closest_marker("publishes_profile"):
        monkeypatch.setattr("bot.telegram.client.profile._COMMANDS_BY_SCOPE", {})
        monkeypatch.setattr("bot.telegram.client.profile.TRANSLATIONS", {})
    monkeypatch.setattr("bot.telegram.inbound.receiving.update_mode._TRIAL_POLL_S", 0)
    open_seeded = partial(open_services, rng_for=random.Random, capacity=capacity)
    monkeypatch.setattr("bot.composition.process.open_services", open_seeded)

    @asynccontextmanager
    async def run(*, is_bot: bool = True, **changes: Any) -> AsyncIterator[Settings]:
        database = {"database_url": SecretStr(migrated_database_url)}
        settings = make_settings(telegram, **database | changes)
        serve = partial(serve_telegram, settings, redis_url, is_bot=is_bot, is_worker=True)
        async with running(serve):
            yield settings

    return run
