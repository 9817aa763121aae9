"""Fixtures: a fake Telegram without rate limits, a room, and a Bot API client."""

from collections.abc import AsyncIterator

import pytest
from telegram import Bot

from testbed.fake_telegram import Chat, FakeTelegram, User
from tests.testbed.fake_telegram.client import connect


@pytest.fixture
async def telegram() -> AsyncIterator[FakeTelegram]:
    async with FakeTelegram(is_unlimited=True) as telegram:
        yield telegram


@pytest.fixture
async def bot(telegram: FakeTelegram) -> AsyncIterator[Bot]:
    async with connect(telegram.url, telegram.token) as bot:
        yield bot


@pytest.fixture
def room(telegram: FakeTelegram, ana: User, ben: User) -> Chat:
    return telegram.supergroup("Room", ana, ben)
