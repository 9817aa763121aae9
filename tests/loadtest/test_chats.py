import asyncio

import pytest

from loadtest.chats import Deliveries, Room
from testbed.fake_telegram import FakeTelegram, Fault
from tests.bot.running import RunBot


async def test_update_is_delivered_by_the_first_poll_that_returns_it() -> None:
    telegram = FakeTelegram()
    chat = telegram.supergroup("Room", telegram.user("Admin"))
    deliveries = Deliveries(telegram)
    await chat.send(chat.owner, "ahead")
    ahead = len(telegram.updates)
    delivery = deliveries.watch_next()
    await chat.send(chat.owner, "watched")

    await telegram.updates.poll(0, limit=ahead, timeout_ms=0)
    assert not delivery.done()
    await telegram.updates.poll(0, limit=100, timeout_ms=0)
    delivered_s = delivery.result()
    await telegram.updates.poll(0, limit=100, timeout_ms=0)
    assert delivery.result() == delivered_s


@pytest.mark.parametrize("migrated_database_url", ["sqlite"], indirect=True)
async def test_round_opens_even_if_the_simulator_stalls(
    telegram: FakeTelegram, run_bot: RunBot
) -> None:
    telegram.faults.append(Fault("getChatAdministrators", delay_ms=1_200))
    room = Room(telegram, "Quiet")
    async with run_bot(), asyncio.timeout(30):
        await room.open_round()
        assert await room.guess()
