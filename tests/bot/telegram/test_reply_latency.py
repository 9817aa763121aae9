"""The time from receiving a typed guess until Telegram confirms its answer."""

import pytest
from redis.asyncio import Redis

from bot.telegram.client import rate_limiter
from engine import redis_keys
from engine.service.core.context import Services
from engine.service.core.heartbeat import read_processes
from engine.service.core.metrics import RoomLoad
from testbed.fake_telegram import Chat, FakeTelegram, Fault, User
from testbed.room import Room, score_all
from testbed.rounds import read_round, start_round, tap, wait_for_score
from testbed.waiting import wait_until
from tests.bot.running import RunBot, wait_until_idle
from tests.bot.telegram.guessing import hold_messages


async def count_answers(redis: Redis) -> dict[str, int]:
    """Count the timed answers by load. A bot reports its last ones when it stops."""
    processes = await read_processes(redis)
    return {load: times.total() for load, times in processes.reply_latency.items() if times}


async def test_slow_response_shows_in_the_quiet_answer_time(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        _, wrong = await start_round(bot, group, ana)
        telegram.faults.append(Fault(chat=group, delay_ms=400))
        await group.send(ana, wrong)
        await wait_for_score(group)
    processes = await read_processes(redis)
    assert processes.reply_latency[RoomLoad.QUIET].p95_ms >= 400


async def test_answer_behind_an_outage_of_telegram_is_quiet(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        right, _ = await start_round(bot, group, ana)
        telegram.faults.append(Fault("sendMessage", group, drops=True))
        await group.send(ana, right)
        await group.wait_for("cracked it", 2)
    assert await count_answers(redis) == {"quiet": 1}


async def test_answer_behind_the_limit_of_a_private_chat_is_backlogged(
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


async def test_answer_is_backlogged_during_a_429_and_quiet_after_it(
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


@pytest.mark.usefixtures("stopped_clock")
async def test_answers_are_quiet_while_telegram_refuses_all_chats(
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


async def test_guess_in_a_chat_that_another_process_holds_is_backlogged(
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


async def test_answers_to_a_backlog_of_guesses_are_backlogged(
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


async def test_winning_guess_is_timed_but_not_the_answers_that_its_reveal_drops(
    run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot(calls_per_second=0) as bot:
        right, wrong = await start_round(bot, group, ana)
        async with hold_messages(group.telegram, redis):
            await group.send(ana, wrong)
            await group.send(ana, right)
        await group.wait_for("cracked it")
    assert await count_answers(redis) == {"quiet": 1}


async def test_answer_to_a_tapped_guess_is_not_timed(
    run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        await start_round(bot, group, ana)
        round_ = await read_round(bot, group)
        await tap(group, ana, *round_.theme.emoji_of(round_.secret), "Guess")
        await group.wait_for("cracked it")
    assert await count_answers(redis) == {}


async def test_unconfirmed_answer_is_not_timed(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        _, wrong = await start_round(bot, group, ana)
        telegram.faults.append(Fault(chat=group, times=9, drops=True))
        await group.send(ana, wrong)
        await wait_for_score(group)
    assert await count_answers(redis) == {}
