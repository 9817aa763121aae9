"""The polling lock is shorter than a long poll, so even a healthy process can lose it."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from pydantic import SecretStr
from redis.asyncio import Redis
from telegram import Bot

from bot.errors import OtherPollerError
from bot.settings import load_settings
from bot.telegram.client.api import open_bot
from bot.telegram.inbound.receiving import polling, polling_lock, update_mode
from bot.telegram.inbound.receiving.polling_lock import PollingLock
from engine.redis_keys import POLLING_LOCK
from engine.service.core.context import Services
from testbed.fake_telegram import Chat, FakeTelegram, Fault
from testbed.waiting import wait_until
from tests.bot.running import build_poller, build_update_mode, make_settings
from tests.support.services import report_process
from tests.support.tasks import running


@pytest.fixture
def lock(services: Services, monkeypatch: pytest.MonkeyPatch) -> PollingLock:
    """A lock that only the test can take away, held during polls that only the test can end."""
    monkeypatch.setattr(polling, "_POLL_S", 600)
    monkeypatch.setattr(update_mode, "_TRIAL_POLL_S", 600)
    monkeypatch.setattr(polling_lock, "_TRUSTED_S", 0)  # as after a stall
    return PollingLock(services.redis.lock(POLLING_LOCK, timeout=600))


@pytest.fixture
async def api(telegram: FakeTelegram) -> AsyncIterator[Bot]:
    async with open_bot(make_settings(telegram)) as bot:
        await bot.initialize()
        yield bot


async def wait_for_poll(telegram: FakeTelegram) -> None:
    await wait_until(lambda: telegram.updates.is_polled, "a long poll is waiting")


async def wait_for_renewal(redis: Redis) -> None:
    async def is_renewed() -> bool:
        return await redis.ttl(POLLING_LOCK) > 0

    assert await redis.persist(POLLING_LOCK)
    await wait_until(is_renewed, "the lock is renewed")


async def test_lock_is_renewed_during_a_long_poll(
    services: Services, api: Bot, lock: PollingLock, telegram: FakeTelegram, redis: Redis
) -> None:
    async with running(build_poller(services, api, lock).run):
        await wait_for_poll(telegram)
        await wait_for_renewal(redis)


async def test_conflicts_from_leader_changes_are_not_mistaken_for_another_installation(
    services: Services, api: Bot, lock: PollingLock, telegram: FakeTelegram, redis: Redis
) -> None:
    poller = build_poller(services, api, lock)
    async with running(poller.run):
        for _ in range(2):
            await wait_for_poll(telegram)
            await api.get_updates()  # a delayed request from the previous leader
            await wait_for_poll(telegram)
            await redis.set(POLLING_LOCK, "the next leader")
            await api.get_updates()
            await wait_until(lambda: poller.is_standby, "it stands by")
            await redis.delete(POLLING_LOCK)


async def test_conflicts_are_not_fatal_while_another_bot_process_is_running(
    services: Services, api: Bot, lock: PollingLock, telegram: FakeTelegram
) -> None:
    """During a Sentinel failover, each process can hold the lock on a different primary."""
    await report_process(services, "bot bot")
    async with running(build_poller(services, api, lock).run):
        for _ in range(3):
            await wait_for_poll(telegram)
            await api.get_updates()
        await wait_for_poll(telegram)


async def test_only_bot_process_exits_if_another_installation_polls(
    services: Services, api: Bot, lock: PollingLock, telegram: FakeTelegram
) -> None:
    await report_process(services, "bot")
    running_poller = asyncio.create_task(build_poller(services, api, lock).run(asyncio.Event()))
    for _ in range(2):
        await wait_for_poll(telegram)
        await api.get_updates()
    with pytest.raises(OtherPollerError):
        await running_poller


async def test_leader_notices_at_its_first_conflict_that_the_lock_expired_early(
    services: Services,
    api: Bot,
    lock: PollingLock,
    telegram: FakeTelegram,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A large step of the Redis clock also expires the heartbeats of the other processes."""
    monkeypatch.setattr(polling_lock, "_TRUSTED_S", 600)
    monkeypatch.setattr(polling_lock, "_RENEW_INTERVAL_S", 600)
    poller = build_poller(services, api, lock)
    async with running(poller.run):
        await wait_for_poll(telegram)
        await services.redis.set(POLLING_LOCK, "the next leader")
        await api.get_updates()
        await wait_until(lambda: poller.is_standby, "it stands by")


async def test_former_leader_leaves_a_fetched_update_to_its_successor(
    services: Services, api: Bot, lock: PollingLock, group: Chat, redis: Redis
) -> None:
    poller = build_poller(services, api, lock)
    async with running(poller.run):
        await wait_for_poll(group.telegram)
        await redis.set(POLLING_LOCK, "the next leader")
        await group.send(group.owner, "/rules")
        await wait_until(lambda: poller.is_standby, "it stands by")
    assert await services.updates.count_jobs() == 0
    assert len(group.telegram.updates) == 1
    assert await redis.get(POLLING_LOCK) == b"the next leader"


async def test_startup_probe_renews_the_lock_and_survives_losing_it(
    services: Services, api: Bot, lock: PollingLock, telegram: FakeTelegram, redis: Redis
) -> None:
    mode = build_update_mode(load_settings(), services, api)
    mode._probe_lock = lock
    probing = asyncio.create_task(mode.reject_other_receiver(asyncio.Event()))
    await wait_for_poll(telegram)
    await wait_for_renewal(redis)
    await redis.set(POLLING_LOCK, "the next leader")
    await api.get_updates()
    await probing


async def test_startup_probe_needs_two_conflicts_if_another_bot_process_is_running(
    services: Services, api: Bot, lock: PollingLock, telegram: FakeTelegram
) -> None:
    await report_process(services, "bot bot")
    mode = build_update_mode(load_settings(), services, api)
    mode._probe_lock = lock
    probing = asyncio.create_task(mode.reject_other_receiver(asyncio.Event()))
    for _ in range(2):
        await wait_for_poll(telegram)
        await api.get_updates()
    with pytest.raises(OtherPollerError):
        await probing


async def test_every_starting_process_probes_even_if_telegram_holds_back_conflicts(
    services: Services, api: Bot, telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(update_mode, "_TRIAL_POLL_S", 0)
    conflict = "Conflict: terminated by other getUpdates request"
    telegram.faults.append(
        Fault("getUpdates", times=3, status=409, description=conflict, delay_ms=100)
    )
    settings = make_settings(telegram, redis_url=SecretStr("redis://shared"))
    modes = [build_update_mode(settings, services, api) for _ in range(3)]
    probes = [mode.reject_other_receiver(asyncio.Event()) for mode in modes]
    for result in await asyncio.gather(*probes, return_exceptions=True):
        assert isinstance(result, OtherPollerError)
