import asyncio

import pytest

from loadtest.chats import Deliveries, FullPolls, Room
from loadtest.measurements import Overload
from loadtest.observer import open_observer
from loadtest.options import parse_options
from loadtest.simulator import Simulator
from testbed.fake_telegram import FakeTelegram, Fault
from testbed.waiting import TIMEOUT_S
from tests.bot.running import RunBot


async def test_delivery_time_is_recorded_at_first_poll_that_returns_the_update() -> None:
    telegram = FakeTelegram()
    chat = telegram.supergroup("Room", telegram.user("Admin"))
    deliveries = Deliveries(telegram)
    await chat.send(chat.owner, "ahead")
    ahead = len(telegram.updates)
    delivery = deliveries.watch_next()
    await chat.send(chat.owner, "watched")

    await telegram.updates.poll(0, limit=ahead, timeout_ms=0)
    assert not delivery.done()
    await telegram.updates.poll(1, limit=100, timeout_ms=0)
    delivered_s = delivery.result()
    await telegram.updates.poll(2, limit=100, timeout_ms=0)
    assert delivery.result() == delivered_s


def test_overload_needs_over_2000_distinct_updates_in_consecutive_full_polls() -> None:
    polls = FullPolls()
    first_ids = [*range(0, 2_000, 100), None, *range(2_000, 4_000, 100), 3_900, 4_000, None, None]
    for at_s, first_id in enumerate(first_ids):
        update_ids = [] if first_id is None else range(first_id, first_id + 100)
        polls.record([{"update_id": each} for each in update_ids], limit=100, at_s=at_s)
    assert polls.overload == Overload(started_s=21, may_shed_s=42, caught_up_s=43)


@pytest.mark.slow
async def test_round_opens_even_if_the_simulator_stalls(
    telegram: FakeTelegram, run_bot: RunBot
) -> None:
    telegram.faults.append(Fault("getChatAdministrators", delay_ms=1_200))
    room = Room(telegram, "Quiet")
    async with run_bot(), asyncio.timeout(TIMEOUT_S):
        await room.open_round()
        assert await room.guess()


@pytest.mark.slow
async def test_observer_sees_the_topics_whose_rounds_open_late(
    telegram: FakeTelegram, run_bot: RunBot, redis_url: str, migrated_database_url: str
) -> None:
    (spec,) = parse_options(["--scenario", "forum", "--rooms", "1"]).specs
    async with run_bot(), open_observer(redis_url, migrated_database_url) as observer:
        await Simulator(spec, telegram, None, observer).open_rounds()
        assert await observer.count_updates() == 0
        assert len(observer._flooded) == 3, "a forum gets three open rounds"
