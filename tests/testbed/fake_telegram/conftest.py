"""Fixtures: a fake Telegram, a room with Ana and Ben, and a Bot API client."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial

import pytest
from telegram import Bot
from telegram.request import HTTPXRequest

from testbed.fake_telegram import Chat, FakeTelegram, User


def connect(url: str, token: str) -> Bot:
    """Return a client that outwaits any test. It loads no certificates, which saves 0.2 s."""
    build = partial(HTTPXRequest, read_timeout=600, httpx_kwargs={"verify": False})
    request = build()
    poll = build()
    return Bot(token, base_url=f"{url}/bot", request=request, get_updates_request=poll)


@pytest.fixture
async def telegram() -> AsyncIterator[FakeTelegram]:
    async with FakeTelegram(is_unlimited=True) as telegram:
        yield telegram


@pytest.fixture
async def bot(telegram: FakeTelegram) -> AsyncIterator[Bot]:
    async with connect(telegram.url, telegram.token) as bot:
        yield bot


@pytest.fixture
def ana(telegram: FakeTelegram) -> User:
    return telegram.user("Ana")


@pytest.fixture
def ben(telegram: FakeTelegram) -> User:
    return telegram.user("Ben")


@pytest.fixture
def room(telegram: FakeTelegram, ana: User, ben: User) -> Chat:
    return telegram.supergroup("Room", ana, ben)
