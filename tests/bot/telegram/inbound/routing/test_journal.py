"""A large poll is saved in the journal, acknowledged, and routed during the next poll."""

import asyncio
import io
import random
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
from pydantic import SecretStr
from redis.asyncio import Redis
from sqlalchemy import select

from bot.backup import redis_dump
from bot.telegram.client.api import Json, open_bot
from bot.telegram.inbound.parsing.envelopes import Envelope
from bot.telegram.inbound.parsing.sanitizer import sanitize_update
from bot.telegram.inbound.routing import journal, router, update_queue
from bot.telegram.inbound.routing.inbox import Inbox
from engine.game.messages import Reason, Rejection
from engine.game.model import Account
from engine.redis_keys import JOURNAL, POLLING_LOCK
from engine.service.core.capacity import DEFAULT_CAPACITY
from engine.service.core.context import Services
from engine.service.core.directory import read_player
from engine.service.core.telemetry.heartbeat import ProcessEvent
from engine.store.tables import guesses
from testbed.fake_telegram import AUTO_FORWARD, Chat, FakeTelegram, Fault, User
from testbed.room import Room, score_all
from testbed.waiting import wait_until
from tests.bot.running import (
    RunBot,
    build_poller,
    choose_public_address,
    make_settings,
    wait_until_idle,
)
from tests.bot.telegram.inbound.entry import (
    build_crowd_updates,
    build_updates,
    handle_all,
    limit_memory,
    open_inbox,
)
from tests.engine.service.deleting import press_delete
from tests.support.databases import lock_table, on_postgres
from tests.support.services import PassTime
from tests.support.tasks import running

pytestmark = pytest.mark.slow_variants

LARGE_BATCH = DEFAULT_CAPACITY.large_batch


@pytest.fixture(autouse=True)
def no_sweeps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the sweeper from hiding a missing replay."""
    monkeypatch.setattr(journal, "_SWEEP_S", 600)


@pytest.fixture
async def batch(playing: Room, group: Chat) -> list[Json]:
    return build_crowd_updates(group, await playing.wrong(), people=LARGE_BATCH, each=1)


async def crash_after_saving(services: Services, telegram: FakeTelegram, batch: list[Json]) -> None:
    async with open_inbox(services, telegram) as crashing:  # closing it cancels the routing task
        assert await crashing.store_poll(batch)
    assert await services.redis.exists(JOURNAL)


async def list_scored(services: Services) -> list[int]:
    """Return the message IDs of all scored guesses, in the order in which they were enqueued."""
    async with services.database.reading() as sql:
        rows = await sql.execute(select(guesses.c.request_id).order_by(guesses.c.seq))
    return [int(request_id.partition(":")[2]) for request_id in rows.scalars()]


def list_message_ids(updates: Sequence[Json]) -> list[int]:
    return [update["message"]["message_id"] for update in updates]


@pytest.mark.slow
@on_postgres
async def test_only_one_batch_is_acknowledged_while_routing_is_blocked(
    run_bot: RunBot, services: Services, playing: Room, group: Chat, telegram: FakeTelegram
) -> None:
    guess = await playing.wrong()
    delivered: list[Json] = []
    async with run_bot():
        await wait_until(lambda: telegram.calls["getUpdates", 200] > 1, "the bot polls")
        telegram.updates.on_delivery = delivered.append
        async with lock_table(services.database, "players"):
            sending = [group.send(telegram.user("Player"), guess) for _ in range(300)]
            messages = await asyncio.gather(*sending)
            await wait_until(lambda: len(delivered) == 200, "the second batch is fetched")
            assert await services.guesses.count_jobs() == 0
            assert await services.redis.hlen(JOURNAL) == 1
            assert len(telegram.updates) == 200
        await wait_until_idle(telegram, services.redis)
    assert await list_scored(services) == [message.id for message in messages]


async def test_small_batch_makes_no_journal_call_even_with_much_conversation(
    inbox: Inbox, redis: Redis, batch: list[Json], group: Chat
) -> None:
    await inbox.recover()
    await redis.set(JOURNAL, "makes every hash command fail")
    chatter = build_updates(group, group.owner, "Hello", 50)
    assert await inbox.store_poll([*batch[1:], *chatter])


async def test_small_remainder_of_a_poll_is_journaled_during_an_overload(
    services: Services, telegram: FakeTelegram, batch: list[Json]
) -> None:
    async with open_inbox(services, telegram) as inbox:  # closing it cancels the routing task
        assert await inbox.store_poll(batch[:1], is_partly_shed=True)
    assert await services.redis.exists(JOURNAL)


async def test_journal_contains_nothing_about_conversation(
    services: Services, redis: Redis, batch: list[Json], telegram: FakeTelegram, ben: User
) -> None:
    other = telegram.supergroup("Other", ben)
    batch += build_updates(other, ben, "Hello")
    for sender in (AUTO_FORWARD, telegram.user("Other bot", is_bot=True)):
        message = await other.send(sender, "🍎🍐🍊🍋")
        update = {"update_id": message.id, "message": message.to_dict()}
        batch.append(sanitize_update(update, telegram.bot.username))
    await crash_after_saving(services, telegram, batch)
    saved = str(await redis.hvals(JOURNAL))
    assert str(other.id) not in saved
    assert str(ben.id) not in saved


@pytest.mark.parametrize("is_webhook", [False, True])
@pytest.mark.parametrize("routed_count", [0, LARGE_BATCH // 2])
async def test_restarted_bot_routes_saved_batch_once_and_before_newer_updates(
    run_bot: RunBot,
    inbox: Inbox,
    playing: Room,
    batch: list[Json],
    group: Chat,
    *,
    is_webhook: bool,
    routed_count: int,
) -> None:
    services = playing.services
    await inbox.store(batch[:routed_count])
    await crash_after_saving(services, group.telegram, batch)
    newer = await group.send(group.owner, await playing.wrong())
    async with run_bot(**choose_public_address("webhook") if is_webhook else {}):
        await wait_until_idle(group.telegram, services.redis)
    assert await list_scored(services) == [*list_message_ids(batch), newer.id]


@pytest.mark.slow
async def test_leader_replays_the_journal_each_time_it_regains_the_lock(
    run_bot: RunBot, services: Services, redis_url: str, batch: list[Json], telegram: FakeTelegram
) -> None:
    async with run_bot(redis_url=SecretStr(redis_url)):
        await wait_until(lambda: telegram.calls["getUpdates", 200] > 1, "the bot polls")
        await services.redis.set(POLLING_LOCK, "another leader")
        await crash_after_saving(services, telegram, batch)
        await services.redis.delete(POLLING_LOCK)
        await wait_until_idle(telegram, services.redis)
    assert await list_scored(services) == list_message_ids(batch)


@pytest.mark.parametrize("is_bot", [True, False])
async def test_any_process_routes_abandoned_batch_while_telegram_is_unreachable(
    run_bot: RunBot,
    services: Services,
    batch: list[Json],
    telegram: FakeTelegram,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_bot: bool,
) -> None:
    monkeypatch.setattr(journal, "_SWEEP_S", 0.05)
    await crash_after_saving(services, telegram, batch)
    telegram.faults.append(Fault(times=1_000, drops=True))
    async with run_bot(is_bot=is_bot):
        assert await wait_until(services.guesses.count_jobs, "it is routed") == len(batch)


@pytest.mark.slow
@on_postgres
async def test_stopping_leader_empties_the_journal_even_if_routing_had_failed(
    services: Services, playing: Room, group: Chat, telegram: FakeTelegram, redis: Redis
) -> None:
    for _ in range(LARGE_BATCH):
        await group.send(group.owner, await playing.wrong())
    async with open_bot(make_settings(telegram)) as bot, AsyncExitStack() as stack:
        await bot.initialize()
        poller = build_poller(services, bot)
        async with lock_table(services.database, "players"):
            await stack.enter_async_context(running(poller.run))
            await telegram.updates.wait_until_acknowledged()
            await stack.enter_async_context(limit_memory(redis))
        await wait_until(lambda: poller._inbox._journal._needs_replay, "routing has failed")
    assert not await services.redis.exists(JOURNAL)
    assert await services.guesses.count_jobs() == LARGE_BATCH


async def test_leader_checks_the_journal_before_it_exits(
    run_bot: RunBot,
    services: Services,
    batch: list[Json],
    group: Chat,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("bot.telegram.inbound.receiving.polling._POLL_S", 600)
    await group.send(group.owner, "Hello")
    async with run_bot():
        await group.telegram.updates.wait_until_acknowledged()
        await crash_after_saving(services, group.telegram, batch)
    assert not await services.redis.exists(JOURNAL)


async def test_former_leader_neither_overwrites_nor_deletes_the_batch_of_its_successor(
    inbox: Inbox, playing: Room, redis: Redis, batch: list[Json], group: Chat
) -> None:
    stale = build_updates(group, group.owner, await playing.wrong(), LARGE_BATCH)
    await inbox.recover()
    await crash_after_saving(playing.services, group.telegram, batch)
    of_successor = await redis.hgetall(JOURNAL)
    assert await inbox.store_poll(stale)
    assert await inbox.store([])
    assert await redis.hgetall(JOURNAL) == of_successor


@pytest.mark.slow
async def test_full_redis_postpones_new_batches_and_keeps_the_saved_one(
    inbox: Inbox, playing: Room, redis: Redis, batch: list[Json], group: Chat
) -> None:
    newer = build_updates(group, group.owner, await playing.wrong())
    async with limit_memory(redis):
        assert not await inbox.store_poll(batch)
    await crash_after_saving(playing.services, group.telegram, batch)
    async with limit_memory(redis):
        assert not await inbox.store(newer)
    assert await inbox.store(newer)
    await score_all(playing.services)
    assert await list_scored(playing.services) == list_message_ids([*batch, *newer])


@pytest.mark.slow
@on_postgres
async def test_batch_is_retried_after_redis_fails_during_routing(
    inbox: Inbox, services: Services, redis: Redis, batch: list[Json]
) -> None:
    async with AsyncExitStack() as outage:
        async with lock_table(services.database, "players"):
            assert await inbox.store_poll(batch)
            await outage.enter_async_context(limit_memory(redis))
        assert not await inbox.store([])
    assert await inbox.store([])
    assert await score_all(services) == len(batch)


@pytest.mark.slow
@on_postgres
async def test_batch_stays_in_the_journal_while_the_database_hangs(
    inbox: Inbox, services: Services, batch: list[Json]
) -> None:
    async with lock_table(services.database, "players"):
        assert await inbox.store_poll(batch)
        assert not await inbox.store([])
    assert await inbox.store([])
    assert await score_all(services) == len(batch)


async def test_batch_is_not_acknowledged_until_replicas_have_it(
    inbox: Inbox, batch: list[Json]
) -> None:
    inbox._router.replicas = 1
    assert not await inbox.store_poll(batch)


@pytest.mark.provokes_bug
@pytest.mark.parametrize("faulty_step", ["read_envelope", "build_job"])
@pytest.mark.parametrize(
    ("count", "is_webhook"),
    [(3, False), (5, False), (3, True)],
    ids=["small poll", "large poll", "webhook"],
)
@pytest.mark.capacity(large_batch=4)
async def test_only_the_update_that_triggers_a_routing_bug_is_skipped(
    run_bot: RunBot,
    services: Services,
    telegram: FakeTelegram,
    monkeypatch: pytest.MonkeyPatch,
    *,
    faulty_step: str,
    count: int,
    is_webhook: bool,
) -> None:
    chats = [telegram.private(telegram.user("Player")) for _ in range(count)]
    messages = [await chat.send(chat.owner, "/rules") for chat in chats]
    module = router if faulty_step == "read_envelope" else update_queue
    step = getattr(module, faulty_step)

    def step_with_bug(item: Json | Envelope, *arguments: object) -> object:
        update = item.update if isinstance(item, Envelope) else item
        assert update["update_id"] != messages[1].update["update_id"]
        return step(item, *arguments)

    monkeypatch.setattr(module, faulty_step, step_with_bug)
    async with run_bot(**choose_public_address("webhook") if is_webhook else {}):
        await wait_until(lambda: sum(bool(chat.sent) for chat in chats) == count - 1, "it replies")
        await wait_until_idle(telegram, services.redis)
    assert not chats[1].sent
    assert ProcessEvent.FAILED in (await services.heartbeat.read_processes()).events


@pytest.mark.provokes_bug
async def test_unreadable_batch_does_not_block_polling(inbox: Inbox, redis: Redis) -> None:
    await redis.hset(JOURNAL, "damaged", "[{")
    assert await inbox.store([])
    assert not await redis.exists(JOURNAL)


async def test_saved_batch_survives_backup_and_restore(
    inbox: Inbox,
    services: Services,
    batch: list[Json],
    telegram: FakeTelegram,
) -> None:
    await crash_after_saving(services, telegram, batch)
    lines = io.StringIO()
    await redis_dump.save_keys(services.redis, lines)
    await redis_dump.delete_keys(services.redis)
    assert not await services.redis.exists(JOURNAL)
    await redis_dump.load_keys(services.redis, lines.getvalue().splitlines())
    await inbox.recover()
    assert await score_all(services) == len(batch)


async def test_replayed_guess_counts_if_it_was_polled_before_the_deadline(
    inbox: Inbox, playing: Room, batch: list[Json], telegram: FakeTelegram, pass_time: PassTime
) -> None:
    await crash_after_saving(playing.services, telegram, batch)
    pass_time(3_600_000)
    await inbox.recover()
    await score_all(playing.services)
    assert (await playing.round()).guess_count == len(batch)


@pytest.mark.slow
@on_postgres
async def test_guess_is_timestamped_before_it_waits_for_the_previous_batch(
    inbox: Inbox, playing: Room, batch: list[Json], group: Chat, pass_time: PassTime
) -> None:
    newer = build_updates(group, group.owner, await playing.wrong())
    async with lock_table(playing.services.database, "players"):
        assert await inbox.store_poll(batch)
        taking = asyncio.create_task(inbox.store(newer))
        await asyncio.sleep(0)  # let the task start
        pass_time(3_600_000)
    assert await taking
    assert await score_all(playing.services) == len(batch) + 1


@pytest.mark.slow
@pytest.mark.parametrize("prefix", ["", "/g "])
async def test_replayed_guess_never_counts_in_a_later_round_even_if_redelivered(
    inbox: Inbox, playing: Room, group: Chat, pass_time: PassTime, prefix: str
) -> None:
    services = playing.services
    first = await playing.round()
    batch = build_updates(group, group.owner, prefix + await playing.wrong(), LARGE_BATCH)
    await crash_after_saving(services, group.telegram, batch)
    pass_time(1_000)
    same_keyboard = Room(replace(services, rng_for=lambda _: random.Random(1)), group.id)
    await playing.post("/endgame")
    await same_keyboard.post("/newgame fruits", message_id=1_000)
    second = await playing.round()
    assert (second.number, second.keyboard) == (2, first.keyboard)
    assert await inbox.store(batch)
    await handle_all(services, inbox)
    assert await score_all(services) == 0
    assert Reason.NO_ROUND not in [each.reason for each in await playing.messages(Rejection)]


async def test_replay_does_not_restore_a_player_who_was_deleted_after_guessing(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    services = playing.services
    batch = build_updates(group, ben, await playing.wrong(), LARGE_BATCH)
    await inbox.store(batch)
    await crash_after_saving(services, group.telegram, batch)
    await press_delete(playing, Account(ben.id, "Ben"))
    await inbox.recover()
    await handle_all(services, inbox)
    assert await read_player(services, ben.id) is None
