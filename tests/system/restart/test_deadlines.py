"""A running bot keeps a round open for a code that is held up, and ends other rounds meanwhile."""

import asyncio

import pytest

from benchmarks.crowd import offer
from engine.service.core.context import Services
from engine.store import rounds
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.fake_telegram.webhook import REAL_BACKOFFS_S
from testbed.room import Room
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("_unlimited")]
_TIMEOUT_MS = 200_000


@pytest.fixture
def _unlimited(telegram: FakeTelegram) -> None:
    telegram.limits.is_unlimited = True


async def open_room(services: Services, chat: Chat) -> Room:
    await chat.send(chat.owner, "/newgame")
    await chat.wait_for("Round 1")
    return Room(services, chat.id)


async def set_deadline(room: Room, in_s: int) -> None:
    round_id = (await room.round()).id
    async with room.services.database.transaction() as sql:
        await rounds.update(sql, round_id, deadline_ms=room.services.clock.now_ms() + in_s * 1_000)


async def has_winner(room: Room) -> bool:
    await wait_until(room.is_over, "the round is over", _TIMEOUT_MS, poll_ms=100)
    return (await room.round()).winner_id is not None


async def test_code_wins_behind_a_flood_that_polling_cannot_keep_up_with(
    services: Services, group: Chat, ben: User, run_bot: RunBot
) -> None:
    telegram = group.telegram
    flooded = telegram.supergroup("Flood", ben)
    async with run_bot():
        room = await open_room(services, group)
        telegram.round_trip_ms = 500
        await offer(lambda: flooded.send(ben, "Hello"), 400, 20)
        await set_deadline(room, in_s=5)
        await group.send(ben, await room.secret())
        assert await has_winner(room)


async def test_code_wins_after_the_proxy_of_the_webhook_was_down(
    services: Services, group: Chat, ben: User, run_bot: RunBot, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse() -> None:
        raise ConnectionRefusedError

    telegram = group.telegram
    telegram.webhook_backoffs_s = REAL_BACKOFFS_S
    other = telegram.supergroup("Other", ben)

    async def is_over_after_talk() -> bool:
        await other.send(ben, "Hello")
        return await room.is_over()

    async with run_bot(**choose_public_address("webhook")):
        room = await open_room(services, group)
        await set_deadline(room, in_s=10)
        with monkeypatch.context() as outage:
            outage.setattr(telegram.updates.webhook, "_connect", refuse)
            await group.send(ben, await room.secret())
            await asyncio.sleep(33)  # Telegram retries after 30 and 62 seconds
        await wait_until(is_over_after_talk, "the round is over", _TIMEOUT_MS, poll_ms=500)
        assert await has_winner(room)


async def test_webhook_backlog_delays_only_the_deadline_of_its_own_chat(
    services: Services, group: Chat, ben: User, run_bot: RunBot
) -> None:
    telegram = group.telegram
    flooded_chat = telegram.supergroup("Flood", ben)
    async with run_bot(**choose_public_address("webhook")):
        quiet = await open_room(services, group)
        flooded = await open_room(services, flooded_chat)
        telegram.round_trip_ms = 100
        for _ in range(300):
            await flooded_chat.send(ben, "Hello")
        code = await flooded_chat.send(ben, await flooded.secret())
        await set_deadline(flooded, in_s=5)
        await set_deadline(quiet, in_s=5)
        assert not await has_winner(quiet)
        assert telegram.updates.is_pending(code.update)
        assert await has_winner(flooded)
