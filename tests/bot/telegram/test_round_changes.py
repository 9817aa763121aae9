"""The first board and the round-over message are delivered, and never affect another round."""

from dataclasses import replace

import pytest
from redis.asyncio import Redis

from bot.settings import Settings
from engine import redis_keys
from engine.game.messages import AdminAction, GuessResult, Message, ScoredGuess
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.core.directory import read_rooms, register_player
from engine.service.core.work import unit_of_work
from engine.service.play.results import end_round
from engine.service.workers import delivery
from testbed.fake_telegram import AUTO_FORWARD, Chat, FakeTelegram, Fault, User
from testbed.room import unsent
from testbed.rounds import live_boards, read_round, start_round
from testbed.waiting import wait_until
from tests.bot.running import wait_until_idle
from tests.bot.telegram.guessing import hold_messages, skip_resend_delay

pytestmark = pytest.mark.usefixtures("large_burst", "quick_deletions")

_STRETCH = 100
"""Multiplier for delays, so that they expire only when the test skips them."""


def lose_sends(chat: Chat, times: int) -> None:
    """Reset the connection of the next sends, before Telegram acts."""
    chat.telegram.faults.append(Fault("sendMessage", chat, times, status=500, drops=True))


async def end_without_reveal(services: Services, bot: Settings, chat: Chat) -> Message:
    """End the round like a process that is killed before it enqueues the reveal."""
    await wait_until_idle(chat.telegram, services.redis)
    round_ = await read_round(bot, chat)
    async with unit_of_work(services) as work:
        return await end_round(work, round_, "ended", work.now_ms)


async def send_late(services: Services, bot: Settings, chat: Chat, *contents: Message) -> None:
    room_id = (await read_round(bot, chat)).room_id
    room = (await read_rooms(services, [room_id]))[room_id]
    async with unit_of_work(services) as work:
        for content in contents:
            work.send(room, content)


@pytest.mark.slow
async def test_first_board_and_round_over_message_are_resent_if_lost(
    bot: Settings, group: Chat, ana: User
) -> None:
    lose_sends(group, 1)
    right, _ = await start_round(bot, group, ana)
    lose_sends(group, 1)
    await group.send(ana, right)
    await group.wait_for("cracked it")
    group.telegram.assert_clean()


@pytest.mark.slow
async def test_daily_puzzle_result_is_resent_if_lost(
    telegram: FakeTelegram, bot: Settings, ana: User
) -> None:
    private = telegram.private(ana)
    await private.send(ana, "/today")
    await wait_until(lambda: live_boards(private), "the daily is open")
    daily = await read_round(bot, private)
    lose_sends(private, 1)
    await private.send(ana, "".join(daily.theme.emoji_of(daily.secret)))
    await private.wait_for("with your first guess!")


@pytest.mark.slow
async def test_unconfirmed_round_over_message_is_sent_seven_times_in_five_minutes(
    services: Services, bot: Settings, group: Chat, ana: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    stretched_ms = [_STRETCH * delay_ms for delay_ms in delivery._RESEND_DELAYS_MS]
    monkeypatch.setattr(delivery, "_RESEND_DELAYS_MS", stretched_ms)
    right, _ = await start_round(bot, group, ana)
    await wait_until_idle(group.telegram, services.redis)
    group.telegram.faults.append(Fault("sendMessage", group, times=99, drops=True))
    await group.send(ana, right)
    skipped_ms = 0
    for attempt in range(1, 7):
        await group.wait_for("cracked it", attempt)
        assert live_boards(group)
        skipped_ms += await skip_resend_delay(services)
    await wait_until(lambda: not live_boards(group), "the bot has given up")
    assert sum("cracked it" in sent.text for sent in group.sent) == 7
    assert skipped_ms / _STRETCH > 300_000


@pytest.mark.slow
async def test_lost_score_in_a_private_chat_is_resent(
    telegram: FakeTelegram, bot: Settings, ana: User
) -> None:
    private = telegram.private(ana)
    _, wrong = await start_round(bot, private, ana)
    await private.send(ana, "/rules")  # the score then needs a message of its own
    await private.wait_for("The rules")
    lose_sends(private, 1)
    await private.send(ana, wrong)

    def is_answered() -> bool:
        return any(wrong in sent.text and not sent.is_edit for sent in private.sent)

    await wait_until(is_answered, "the score has its own message")


@pytest.mark.slow
async def test_lost_score_message_is_not_resent_to_group_after_round_ends(
    services: Services, bot: Settings, group: Chat, ana: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(delivery, "_RESEND_DELAYS_MS", [600_000])
    telegram = group.telegram
    right, wrong = await start_round(bot, group, ana)
    telegram.faults.append(Fault("editMessageText", group, status=500, drops=True))
    for guess in (wrong, right):
        await group.send(ana, guess)
        await wait_until_idle(telegram, services.redis)
    await start_round(bot, group, ana)
    await wait_until_idle(telegram, services.redis)
    await skip_resend_delay(services)

    async def is_outbox_empty() -> bool:
        return not await unsent(services)

    await wait_until(is_outbox_empty, "the score is settled")
    assert not any(wrong in sent.text for sent in group.sent[2:])


async def test_slow_api_response_does_not_duplicate_the_board(
    services: Services, bot: Settings, group: Chat, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, wrong = await start_round(bot, group, group.owner)
    await wait_until_idle(group.telegram, services.redis)
    monkeypatch.setattr("bot.telegram.client.api._TIMEOUT_S", 0.1)  # the timeout of other calls
    group.telegram.faults.append(Fault(chat=group, times=2, delay_ms=300))
    for _ in ("edited", "moved"):
        await group.send(group.owner, wrong)
        await wait_until_idle(group.telegram, services.redis)
        assert await unsent(services) == [], "nothing waits to be sent again"
    assert [sent.is_edit for sent in group.sent] == [False, True, False]


async def test_scheduled_resend_is_independent_of_later_messages(
    services: Services, bot: Settings, group: Chat, ana: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(delivery, "_RESEND_DELAYS_MS", [600_000])
    right, _ = await start_round(bot, group, ana)
    lose_sends(group, 1)
    await group.send(ana, right)
    await wait_until(lambda: not group.telegram.faults, "the reveal is lost")
    await start_round(bot, group, ana)
    assert not any("cracked it" in sent.text for sent in group.sent)
    await skip_resend_delay(services)
    await group.wait_for("cracked it")


async def test_duplicate_board_of_ended_round_is_deleted_only_by_genuine_press(
    bot: Settings, redis: Redis, group: Chat, ana: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    await wait_until_idle(group.telegram, redis)
    (board,) = live_boards(group)
    await (await group.press(ana, board, data=f"m{'0' * 11}")).answer
    await wait_until_idle(group.telegram, redis)
    assert not await redis.exists(redis_keys.DELETIONS)
    assert not board.is_deleted
    spare = group.create_message(group.telegram.bot, board.text)
    spare.keyboard = board.keyboard
    await group.send(ana, right)
    await group.wait_for("cracked it")
    await wait_until_idle(group.telegram, redis)
    await group.press(ana, spare, "Mine")
    await wait_until(lambda: not live_boards(group), "both boards are deleted")


async def test_delayed_messages_do_not_affect_board_or_replies_of_next_round(
    services: Services, bot: Settings, redis: Redis, group: Chat, ben: User
) -> None:
    ana = group.owner
    await start_round(bot, group, ana)
    ending = AdminAction("round_ending", "Ana", round_id=(await read_round(bot, group)).id)
    reveal = await end_without_reveal(services, bot, group)
    _, wrong = await start_round(bot, group, ana)
    await wait_until(lambda: len(live_boards(group)) == 1, "the first board is gone")
    async with hold_messages(group.telegram, redis):
        await group.send(ben, wrong)
        await wait_until_idle(group.telegram, redis)
        await send_late(services, bot, group, reveal, ending)
    await group.wait_for("The round was stopped")
    board = await group.wait_for(f"{ben.first_name}\u2069")
    assert "Round 2" in board.text
    assert not any("counting the last guesses" in sent.text for sent in group.sent)


async def test_round_end_drops_unsent_scores_but_keeps_reply_to_late_guess(
    services: Services, bot: Settings, redis: Redis, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    round_id = (await read_round(bot, group)).id
    mira_id = await register_player(services, Account(1, "Mira"))
    olga_id = await register_player(services, Account(2, "Olga"))
    guess = ScoredGuess(("🍎", "🍌", "🍇", "🍒"), 200, "Mira", mira_id)
    scored = GuessResult(guess, "scored", round_id=round_id)
    repeated = GuessResult(guess, "again", round_id=round_id)
    late = GuessResult(replace(guess, name="Olga", player_id=olga_id), "late", round_id=round_id)
    reveal = await end_without_reveal(services, bot, group)
    async with hold_messages(group.telegram, redis):
        await send_late(services, bot, group, scored, repeated, late, reveal)
    answer = await group.wait_for("a moment too late")
    assert "Olga" in answer.text
    assert not any("Mira" in sent.text for sent in group.sent)


@pytest.mark.slow
async def test_delayed_round_over_message_does_not_delete_next_board(
    services: Services, bot: Settings, redis: Redis, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    reveal = await end_without_reveal(services, bot, group)
    await start_round(bot, group, ana)
    board = live_boards(group)[-1]
    await send_late(services, bot, group, reveal)
    await group.wait_for("The round was stopped")
    await wait_until_idle(group.telegram, redis)
    assert await (await group.press(ana, board, board.labels[0])).answer
    await wait_until_idle(group.telegram, redis)

    async def is_all_deleted() -> bool:
        return not await redis.exists(redis_keys.DELETIONS)

    await wait_until(is_all_deleted, "no deletion is scheduled")
    assert live_boards(group) == [board]


@pytest.mark.slow
@pytest.mark.usefixtures("bot")
@pytest.mark.parametrize("is_in_comments", [False, True])
async def test_delayed_round_over_message_is_posted_in_its_original_thread(
    redis: Redis, group: Chat, ana: User, *, is_in_comments: bool
) -> None:
    post, next_post = [await group.send(AUTO_FORWARD, "News") for _ in range(2)]
    await group.send(ana, "/newgame", reply_to=post if is_in_comments else None)
    await group.wait_for("Round 1")
    async with hold_messages(group.telegram, redis):
        await group.send(ana, "/endgame")
        await group.send(ana, "/newgame", reply_to=next_post)
    stopped = await group.wait_for("The round was stopped")
    assert stopped not in group.list_comments(next_post)
    assert (stopped in group.list_comments(post)) == is_in_comments


@pytest.mark.slow
async def test_daily_puzzle_guess_is_not_shown_on_next_round_board(
    telegram: FakeTelegram, bot: Settings, redis: Redis, ana: User
) -> None:
    private = telegram.private(ana)
    await private.send(ana, "/today")
    await wait_until(lambda: live_boards(private), "the daily is open")
    daily = await read_round(bot, private)
    guess = "".join(daily.theme.emoji_of(daily.secret[::-1]))
    async with hold_messages(telegram, redis):
        await private.send(ana, guess)
        await wait_until_idle(telegram, redis)
        await private.send(ana, "/newgame")
    board = await private.wait_for("Round 2")
    answer = await private.wait_for(guess)
    assert not answer.keyboard
    assert guess not in board.text
