"""Worker shutdown."""

import asyncio

import pytest

from bot.errors import UnknownTokenError
from bot.telegram.client.api import open_bot
from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.outbound.deletions import MessageRemover, schedule_notice
from engine import redis_keys
from engine.game.model import ChatLocation
from engine.service.core.context import Services
from testbed.fake_telegram import Chat, FakeTelegram, Fault
from testbed.waiting import wait_until
from tests.bot.running import RunBot, make_settings
from tests.support.services import PassTime, has_stopped


async def test_shutdown_leaves_the_remaining_notices_to_the_next_worker(
    telegram: FakeTelegram, services: Services, group: Chat, pass_time: PassTime
) -> None:
    for message_id in (1, 2, 3):
        await schedule_notice(services, ChatLocation(group.id, 0), message_id)
    pass_time(60_000)
    telegram.faults.append(Fault("deleteMessage", delay_ms=600_000))
    stop = asyncio.Event()
    telegram.on_call = lambda _: stop.set()
    async with open_bot(make_settings(telegram)) as bot:
        await MessageRemover(services, TelegramClient(services, bot, 0)).run(stop)
    assert await services.redis.zcard(redis_keys.DELETIONS) == 3


async def test_worker_exits_when_its_token_is_revoked(
    telegram: FakeTelegram, run_bot: RunBot, services: Services, group: Chat
) -> None:
    telegram.faults.append(Fault("sendMessage", status=401, description="Unauthorized"))

    async def ask_for_help() -> None:
        async with run_bot():
            await group.send(group.owner, "/help")
            await wait_until(lambda: has_stopped(services.redis, 2), "the worker has stopped")

    with pytest.raises(UnknownTokenError):
        await ask_for_help()
