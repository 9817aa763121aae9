"""One installation receives a bot's updates, however many are started with its token."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from subprocess import Popen
from typing import Any

import pytest
from pydantic import SecretStr
from redis.asyncio import Redis
from telegram import Bot

from bot.composition.process import serve_telegram
from bot.errors import OtherPollerError, ProgramError
from bot.telegram.client.api import Json
from bot.telegram.inbound.receiving import poller_election
from bot.telegram.inbound.receiving.update_mode import UpdateMode
from bot.telegram.inbound.receiving.webhook import Webhook
from engine import redis_keys
from engine.retries import is_set_within
from engine.service.core.context import Services
from testbed.fake_telegram import Call, Chat, FakeTelegram, Fault
from testbed.http_client import open_http
from testbed.waiting import wait_until
from tests.bot.cli.program import run
from tests.bot.running import (
    RunBot,
    build_poller,
    build_update_mode,
    build_webhook,
    choose_public_address,
    make_settings,
)
from tests.support.tasks import running
from tests.testbed.fake_telegram.client import connect

pytestmark = pytest.mark.slow_variants


@pytest.fixture(autouse=True)
def frequent_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bot.telegram.inbound.receiving.webhook.CHECK_S", 0.05)
    monkeypatch.setattr(poller_election, "_WEBHOOK_CHECK_S", 0.05)


@pytest.fixture
async def other_program(telegram: FakeTelegram) -> AsyncIterator[Bot]:
    async with connect(telegram.url, telegram.token) as bot:
        yield bot


def build_environment(telegram: FakeTelegram) -> dict[str, str]:
    return {"TELEGRAM_TOKEN": telegram.token, "CODEMOJEX_TELEGRAM_API": telegram.url}


def read_webhook(telegram: FakeTelegram) -> str:
    return telegram.updates.webhook.url if telegram.updates.webhook else ""


async def wait_for_mode(telegram: FakeTelegram, settings: dict[str, Any]) -> None:
    def is_in_use() -> bool:
        if settings["update_mode"] == "polling":
            return telegram.updates.webhook is None
        return read_webhook(telegram).startswith(f"{settings['public_url']}/telegram")

    await wait_until(is_in_use, "Telegram has the route")


async def assert_answers(group: Chat) -> None:
    """Assert that the bot replies, using a new chat to avoid rate limits."""
    chat = group.telegram.supergroup("New", group.owner)
    await chat.send(chat.owner, "/rules")
    await chat.wait_for("The rules")


@pytest.mark.publishes_profile
@pytest.mark.slow
@pytest.mark.parametrize("newcomer_mode", ["polling", "webhook"])
@pytest.mark.parametrize("update_mode", ["polling", "webhook"])
async def test_second_installation_exits_before_it_changes_anything(
    program_server: Popen[str],
    run_bot: RunBot,
    group: Chat,
    tmp_path: Path,
    *,
    update_mode: str,
    newcomer_mode: str,
) -> None:
    telegram = group.telegram
    environment = build_environment(telegram) | {"CODEMOJEX_READ_GROUPS": "false"}
    for name, value in choose_public_address(newcomer_mode).items():
        environment[f"CODEMOJEX_{name.upper()}"] = value
    async with run_bot(**choose_public_address(update_mode)):
        await assert_answers(group)
        await wait_until(lambda: len(telegram.descriptions) == 2, "the profile is published")
        calls_before = telegram.calls.copy()
        newcomer = await run(program_server, tmp_path, environment, "up")
        methods = {method for method, _ in telegram.calls - calls_before}
        assert newcomer.code == 3
        assert methods <= {"getMe", "getWebhookInfo", "getUpdates"}
        await assert_answers(group)


@pytest.mark.slow
async def test_second_poller_exits_even_if_startup_check_misses_the_conflict(
    run_bot: RunBot,
    services: Services,
    other_program: Bot,
    group: Chat,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(poller_election, "_NEWCOMER_S", 0)  # the running bot is no newcomer
    async with run_bot():
        await assert_answers(group)
        newcomer = build_poller(services, other_program)
        monkeypatch.setattr(newcomer._election, "_is_newcomer", lambda: True)
        with pytest.raises(ProgramError, match="another process is already polling"):
            await newcomer.run(asyncio.Event())
        await assert_answers(group)


@pytest.mark.slow
async def test_suggested_command_takes_over_webhook_of_another_installation(
    program_server: Popen[str], run_bot: RunBot, other_program: Bot, group: Chat, tmp_path: Path
) -> None:
    telegram = group.telegram
    await other_program.set_webhook(f"http://127.0.0.1:1/{telegram.token}")
    await group.send(group.owner, "/rules")
    with pytest.raises(ProgramError, match=r"another installation, at 127\.0\.0\.1;") as rejection:
        async with run_bot():
            await wait_until(lambda: telegram.calls["getWebhookInfo", 200], "the bot has asked")
    (command,) = re.findall(r"`codemojex (.+?)`", str(rejection.value))
    done = await run(program_server, tmp_path, build_environment(telegram), *command.split())
    assert done.code == 0
    async with run_bot():
        await group.wait_for("The rules")


async def test_worker_does_not_change_bot_settings_of_another_installation(
    telegram: FakeTelegram,
    other_program: Bot,
    redis_url: str,
    migrated_database_url: str,
    capsys: pytest.CaptureFixture[str],
) -> None:
    await other_program.set_webhook("http://127.0.0.1:1/")
    database_url = SecretStr(migrated_database_url)
    settings = make_settings(telegram, database_url=database_url, read_groups=False)
    async with running(partial(serve_telegram, settings, redis_url, is_bot=False, is_worker=True)):
        await wait_until(lambda: "is ready" in capsys.readouterr().out, "the worker has started")
    assert telegram.reads_all


@pytest.mark.slow
async def test_own_webhook_is_recognized_at_any_address_after_redis_lost_its_data(
    run_bot: RunBot, redis: Redis, group: Chat
) -> None:
    for update_mode in ("webhook", "webhook", "polling"):
        await redis.flushall()
        async with run_bot(**choose_public_address(update_mode)):
            await assert_answers(group)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old_mode", "new_mode"),
    [("polling", "webhook"), ("webhook", "polling"), ("webhook", "webhook")],
)
async def test_rolling_deploy_switches_to_the_new_update_mode(
    run_bot: RunBot, redis_url: str, group: Chat, old_mode: str, new_mode: str
) -> None:
    telegram = group.telegram
    shared = SecretStr(redis_url)
    new_settings = choose_public_address(new_mode)
    async with AsyncExitStack() as new_bot:
        async with run_bot(redis_url=shared, **choose_public_address(old_mode)):
            await assert_answers(group)
            await new_bot.enter_async_context(run_bot(redis_url=shared, **new_settings))
            await wait_for_mode(telegram, new_settings)
            checks = telegram.calls["getWebhookInfo", 200] + 15
            await wait_until(lambda: telegram.calls["getWebhookInfo", 200] > checks, "both checked")
            await wait_for_mode(telegram, new_settings)
        await assert_answers(group)


@pytest.mark.parametrize("update_mode", ["polling", "webhook"])
async def test_bot_exits_if_another_installation_sets_a_webhook(
    services: Services, telegram: FakeTelegram, other_program: Bot, update_mode: str
) -> None:
    settings = make_settings(telegram, **choose_public_address(update_mode))
    run_receiver = build_poller(services, other_program).run
    if update_mode == "webhook":
        run_receiver = build_webhook(settings, services, other_program).run
    running = asyncio.create_task(run_receiver(asyncio.Event()))
    calls = telegram.calls
    await wait_until(lambda: calls["getUpdates", 200] or calls["setWebhook", 200], "it runs")
    await other_program.set_webhook("http://127.0.0.1:1/")
    await wait_until(running.done, "the bot has given up")
    assert "another installation" in str(running.exception())
    assert read_webhook(telegram) == "http://127.0.0.1:1/"


async def test_poller_resets_its_offset_after_standing_by_for_a_webhook(
    services: Services,
    telegram: FakeTelegram,
    other_program: Bot,
    group: Chat,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """After a quiet week, Telegram's new update IDs may be lower than an old offset."""
    monkeypatch.setattr("bot.telegram.inbound.receiving.polling._POLL_S", 1)
    offsets = []

    def record_offset(call: Call) -> None:
        if call.method == "getUpdates":
            offsets.append(call.parameters.get("offset"))

    settings = make_settings(telegram, **choose_public_address("webhook"))
    webhook_mode = build_update_mode(settings, services, other_program)
    poller = build_poller(services, other_program)
    await group.send(group.owner, "Hello")
    async with running(poller.run):
        await telegram.updates.wait_until_acknowledged()
        await webhook_mode.renew_lease()
        await other_program.set_webhook(webhook_mode.urls.wanted)
        await wait_until(lambda: poller.is_standby, "the poller stands by")
        telegram.on_call = record_offset
        await other_program.delete_webhook()
        await wait_until(lambda: offsets, "it polls again")
    assert offsets[0] is None


async def test_bot_exits_if_another_program_keeps_deleting_its_webhook(
    telegram: FakeTelegram, lost_webhook: Webhook
) -> None:
    running = asyncio.create_task(lost_webhook.run(asyncio.Event()))

    async def delete_webhook() -> bool:
        await telegram.updates.set_webhook(None)
        return running.done()

    await wait_until(delete_webhook, "the bot has given up")
    assert "keeps changing the webhook" in str(running.exception())


async def test_restart_resets_telegram_webhook_backoff(run_bot: RunBot, group: Chat) -> None:
    telegram = group.telegram
    telegram.webhook_backoffs_s = [600]
    settings = choose_public_address("webhook")
    async with run_bot(**settings):
        webhook = await wait_until(lambda: telegram.updates.webhook, "the webhook is set")
    assert webhook is not None
    await group.send(group.owner, "/rules")
    await wait_until(lambda: webhook.last_error, "a post has failed")
    telegram.faults += [
        Fault("getWebhookInfo"),
        slow_check := Fault("getWebhookInfo", delay_ms=300),
    ]
    async with run_bot(**settings):
        await wait_until(lambda: not slow_check.times, "the bot checks its webhook")
        await telegram.private(group.owner).send(group.owner, "another chat gets through")
        await group.wait_for("The rules")


async def test_second_bot_does_not_interrupt_a_healthy_webhook(
    run_bot: RunBot, group: Chat
) -> None:
    telegram = group.telegram
    settings = choose_public_address("webhook")
    async with run_bot(**settings):
        await assert_answers(group)
        webhook = telegram.updates.webhook
        async with run_bot(public_url=settings["public_url"], update_mode="webhook"):
            await wait_until(lambda: telegram.calls["setWebhook", 200] == 2, "both run")
    assert telegram.updates.webhook is webhook


async def test_old_update_mode_changes_expire(
    telegram: FakeTelegram, other_program: Bot, redis: Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = make_settings(telegram, **choose_public_address("webhook"))
    update_mode = UpdateMode(settings, "installation", other_program, redis)
    update_mode.is_starting = False
    update_mode.record_change()
    update_mode.record_change()
    with pytest.raises(ProgramError, match="keeps changing the webhook"):
        await update_mode.needs_change("")
    monkeypatch.setattr("bot.telegram.inbound.receiving.update_mode._CHANGE_WINDOW_S", 0)
    assert await update_mode.needs_change("")


async def test_repeated_deploys_and_rollbacks_do_not_stop_the_remaining_process(
    telegram: FakeTelegram, other_program: Bot, redis: Redis
) -> None:
    settings = make_settings(telegram, **choose_public_address("webhook"))
    update_mode = UpdateMode(settings, "installation", other_program, redis)
    update_mode.is_starting = False
    for _ in range(3):
        await redis.set(redis_keys.POLLING_LOCK, "new process")
        assert not await update_mode.needs_change("")
        await redis.delete(redis_keys.POLLING_LOCK)
        assert await update_mode.needs_change("")
        update_mode.record_change()


@pytest.mark.slow
async def test_polling_standby_serves_mini_app_and_webhook_requests_meant_for_its_peer(
    run_bot: RunBot, redis_url: str, group: Chat, capsys: pytest.CaptureFixture[str]
) -> None:
    """Behind a load balancer, both processes share the public URL."""
    shared = SecretStr(redis_url)
    address = choose_public_address("polling")
    peer = {"public_url": address["public_url"], "update_mode": "webhook"}
    async with run_bot(redis_url=shared, **address), open_http() as http:
        await assert_answers(group)
        assert "Update mode: polling." in capsys.readouterr().out
        async with run_bot(redis_url=shared, **peer):
            await wait_for_mode(group.telegram, peer)
            await assert_answers(group)
            assert "<title>Codemojex" in (await http.get(address["public_url"])).text


@pytest.mark.slow
@pytest.mark.parametrize("round_trip_ms", [0, 100])
async def test_startup_check_detects_a_poller_that_is_receiving_updates(
    run_bot: RunBot,
    services: Services,
    other_program: Bot,
    group: Chat,
    monkeypatch: pytest.MonkeyPatch,
    *,
    round_trip_ms: int,
) -> None:
    async def keep_talking(stop: asyncio.Event) -> None:
        while not await is_set_within(stop, 0.03):
            await group.send(group.owner, "Hello")

    monkeypatch.setattr(poller_election, "_NEWCOMER_S", 0)
    async with run_bot(), running(keep_talking):
        await assert_answers(group)
        group.telegram.round_trip_ms = round_trip_ms
        monkeypatch.setattr(f"{UpdateMode.__module__}._TRIAL_POLL_S", 2)
        newcomer = build_update_mode(make_settings(group.telegram), services, other_program)
        with pytest.raises(OtherPollerError):
            await newcomer.reject_other_receiver(asyncio.Event())
        await assert_answers(group)


@pytest.mark.usefixtures("run_bot")  # shortens the probe
@pytest.mark.parametrize("pending_count", [1, 3, 20])
async def test_startup_check_passes_while_pending_updates_expire(
    services: Services, other_program: Bot, group: Chat, pending_count: int
) -> None:
    updates = group.telegram.updates
    for _ in range(pending_count):
        await group.send(group.owner, "/rules")

    def expire(polled: list[Json], _limit: int) -> None:
        for update in polled:
            updates.acknowledge(update)

    updates.on_poll = expire
    mode = build_update_mode(make_settings(group.telegram), services, other_program)
    await mode.reject_other_receiver(asyncio.Event())
    assert len(updates) < pending_count
