"""Reply latency: the time from receiving a typed guess until Telegram confirms the reply."""

import pytest
from redis.asyncio import Redis

from bot.telegram.client import rate_limiter
from engine import redis_keys
from engine.service.core.context import Services
from engine.service.core.telemetry.heartbeat import read_processes
from engine.service.core.telemetry.metrics import RoomLoad
from testbed.fake_telegram import Chat, FakeTelegram, Fault, User
from testbed.room import Room, score_all
from testbed.rounds import read_round, start_round, tap, wait_for_score
from testbed.waiting import wait_until
from tests.bot.running import RunBot, wait_until_idle
from tests.bot.telegram.guessing import hold_messages


async def count_answers(redis: Redis) -> dict[str, int]:
    """Count the reply latency samples per load label. A bot flushes its samples on shutdown."""
    processes = await read_processes(redis)
    return {load: times.total() for load, times in processes.reply_latency.items() if times}


async def test_slow_api_response_is_included_in_quiet_room_reply_latency(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        _, wrong = await start_round(bot, group, ana)
        telegram.faults.append(Fault(chat=group, delay_ms=400))
        await group.send(ana, wrong)
        await wait_for_score(group)
    processes = await read_processes(redis)
    assert processes.reply_latency[RoomLoad.QUIET].p95_ms >= 400


async def test_reply_delayed_by_telegram_outage_is_labeled_quiet(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        right, _ = await start_round(bot, group, ana)
        telegram.faults.append(Fault("sendMessage", group, drops=True))
        await group.send(ana, right)
        await group.wait_for("cracked it", 2)
    assert await count_answers(redis) == {"quiet": 1}


async def test_reply_delayed_by_private_chat_rate_limit_is_labeled_backlogged(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    limit = rate_limiter._PRIVATE_LIMIT._replace(window_ms=600_000)
    monkeypatch.setattr(rate_limiter, "_PRIVATE_LIMIT", limit)
    private = telegram.private(telegram.user("Ana"))
    async with run_bot() as bot:
        right, wrong = await start_round(bot, private, private.owner)
        await private.send(private.owner, wrong)
        await wait_until_idle(telegram, redis)
        await redis.delete(redis_keys.chat_calls(private.id))  # resets the rate limit
        await private.send(private.owner, right)
        await private.wait_for("cracked it")
    assert list(await count_answers(redis)) == ["backlogged"]


async def test_reply_is_labeled_backlogged_only_while_chat_is_rate_limited(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot(calls_per_second=0) as bot:
        right, wrong = await start_round(bot, group, ana)
        telegram.faults.append(Fault(chat=group, retry_after_s=1))
        await group.send(ana, wrong)
        await wait_for_score(group)
        await group.send(ana, right)
        await group.wait_for("cracked it")
    assert await count_answers(redis) == {"backlogged": 1, "quiet": 1}


@pytest.mark.slow
@pytest.mark.usefixtures("stopped_clock")
async def test_replies_are_labeled_quiet_when_telegram_rate_limits_all_chats(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, ana: User
) -> None:
    groups = [telegram.supergroup("Room", ana) for _ in range(24)]
    async with run_bot() as bot:
        guesses = [await start_round(bot, group, ana) for group in groups]
        await wait_until_idle(telegram, redis)
        await redis.incrby("now_ms", 2_000)
        async with hold_messages(telegram, redis):
            for group, (_, wrong) in zip(groups, guesses, strict=True):
                telegram.faults.append(Fault(chat=group, retry_after_s=1))
                await group.send(ana, wrong)
        for group in groups:
            await wait_for_score(group)
    assert await count_answers(redis) == {"backlogged": 19, "quiet": 5}, "19 may be in slow mode"


async def test_reply_is_labeled_backlogged_if_another_process_put_the_chat_on_hold(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot(calls_per_second=0) as bot:
        right, _ = await start_round(bot, group, ana)
        telegram.faults.append(Fault("sendMessage", group, retry_after_s=600))
        await group.send(ana, "/rules")
        await wait_until_idle(telegram, redis)
    telegram.limits.refuse(group.id, retry_after_s=0)  # a reveal doesn't wait for the hold
    async with run_bot(calls_per_second=0):
        await group.send(ana, right)
        await group.wait_for("cracked it")
    assert await count_answers(redis) == {"backlogged": 1}


async def test_replies_to_a_guess_backlog_are_labeled_backlogged(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, services: Services, group: Chat
) -> None:
    room = Room(services, group.id)
    await room.post("/newgame")
    guess = await room.wrong()
    for _ in range(50):
        await room.post(guess)
    await score_all(services)
    async with run_bot(calls_per_second=0):
        await wait_until(lambda: telegram.calls["sendMessage", 200], "the guesses are answered")
    assert await count_answers(redis) == {"backlogged": 50}


async def test_latency_is_recorded_for_winning_guess_but_not_for_dropped_replies(
    run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot(calls_per_second=0) as bot:
        right, wrong = await start_round(bot, group, ana)
        async with hold_messages(group.telegram, redis):
            await group.send(ana, wrong)
            await group.send(ana, right)
        await group.wait_for("cracked it")
    assert await count_answers(redis) == {"quiet": 1}


async def test_reply_latency_is_not_recorded_for_button_guesses(
    run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        await start_round(bot, group, ana)
        round_ = await read_round(bot, group)
        await tap(group, ana, *round_.theme.emoji_of(round_.secret), "Guess")
        await group.wait_for("cracked it")
    assert await count_answers(redis) == {}


async def test_latency_is_not_recorded_for_unconfirmed_reply(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        _, wrong = await start_round(bot, group, ana)
        telegram.faults.append(Fault(chat=group, times=9, drops=True))
        await group.send(ana, wrong)
        await wait_for_score(group)
    assert await count_answers(redis) == {}
