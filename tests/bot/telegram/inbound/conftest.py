from collections.abc import AsyncIterator

import pytest

from bot.telegram.inbound.inbox import Inbox
from engine.service.core.context import Services
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.room import Room
from tests.bot.telegram.inbound.entry import open_inbox


@pytest.fixture(autouse=True)
def no_handler_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine must not make the bot go on without a list of admins, or without SQL."""
    monkeypatch.setattr("bot.telegram.admins.HANDLER_TIMEOUT_S", 600)
    monkeypatch.setattr("bot.telegram.inbound.inbox._SQL_TIMEOUT_S", 600)


@pytest.fixture
async def inbox(services: Services, telegram: FakeTelegram) -> AsyncIterator[Inbox]:
    """An inbox whose updates wait until the test enters ``handling``."""
    async with open_inbox(services, telegram) as opened:
        yield opened


@pytest.fixture
async def playing(services: Services, group: Chat) -> Room:
    """The room of ``group``, with an open round."""
    room = Room(services, group.id)
    await room.post("/newgame")
    return room
