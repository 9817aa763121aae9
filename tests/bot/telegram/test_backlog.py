"""What a group sees when more messages are waiting than Telegram accepts at a time."""

from itertools import cycle, islice, permutations

import pytest
from redis.asyncio import Redis

from bot.settings import Settings
from engine.game.messages import GuessResult, SettingsMenu
from engine.game.model import ChatLocation
from engine.game.settings import MenuPage, Setting
from engine.ids import JOB
from engine.lanes import Lanes
from engine.service.core.chats import close_chat
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.core.work import unit_of_work
from engine.service.workers.delivery import MAX_BATCH
from testbed.fake_telegram import AUTO_FORWARD, Chat, FakeTelegram, Fault, User
from testbed.rounds import is_board, list_keys, live_boards, start_round
from testbed.waiting import wait_until
from tests.bot.running import wait_until_idle
from tests.bot.telegram.guessing import hold_messages, open_menu
from tests.support.samples import SCORE

pytestmark = pytest.mark.usefixtures("no_chat_limits", "no_deletions", "bot")


@pytest.mark.slow
async def test_confirmation_and_board_overtake_replies_in_other_topics(
    telegram: FakeTelegram, bot: Settings, redis: Redis, ana: User, ben: User
) -> None:
    forum = telegram.supergroup("Forum", ana, is_forum=True)
    await start_round(bot, forum, ana)
    async with hold_messages(telegram, redis):
        for name in ("News", "Music", "Pets"):
            await forum.send(ben, "/rules", topic_id=await forum.open_topic(ana, name))
        await wait_until_idle(telegram, redis)
        await forum.send(ana, "/pause")
    await forum.wait_for("The rules", 3)
    _, confirmation, *others = forum.sent
    assert "until an admin sends /resume" in confirmation.text
    assert [is_board(each.text) for each in others] == [False, True, False, False]


async def test_replies_are_merged_within_each_comment_thread(
    telegram: FakeTelegram, redis: Redis, group: Chat
) -> None:
    posts = [await group.send(AUTO_FORWARD, "News") for _ in range(2)]
    async with hold_messages(telegram, redis):
        for post in posts:
            for _ in range(2):
                await group.send(telegram.user(f"Reader {post.id}"), "/me", reply_to=post)
    await wait_until_idle(telegram, redis)
    for post in posts:
        assert group.list_comments(post)[-1].text.count(f"Reader {post.id}") == 2


@pytest.mark.slow
async def test_commands_in_different_reply_chains_share_one_reply(
    redis: Redis, group: Chat, ben: User
) -> None:
    async with hold_messages(group.telegram, redis):
        for _ in range(5):
            reply = await group.send(ben, "so?", reply_to=await group.send(ben, "hello"))
            await group.send(ben, "/top", reply_to=reply)
    await wait_until_idle(group.telegram, redis)
    assert len(group.sent) == 1


@pytest.mark.slow
async def test_players_learn_their_code_although_a_later_round_was_stopped_too(
    bot: Settings, redis: Redis, group: Chat, ana: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    async with hold_messages(group.telegram, redis):
        for command in ("/endgame", "/newgame", "/endgame", "/newgame", "/endgame"):
            await group.send(ana, command)
            await wait_until_idle(group.telegram, redis)
    await wait_until_idle(group.telegram, redis)
    _board, own, _newest = group.sent
    assert right in own.text.replace("\u200e", "")


@pytest.mark.slow
async def test_next_board_does_not_wait_for_rounds_stopped_in_other_topics(
    telegram: FakeTelegram, bot: Settings, redis: Redis, ana: User
) -> None:
    forum = telegram.supergroup("Forum", ana, is_forum=True)
    await start_round(bot, forum, ana)
    async with hold_messages(telegram, redis):
        for number in range(5):
            topic_id = await forum.open_topic(ana, f"Topic {number}")
            for command in ("/newgame", "/endgame"):
                await forum.send(ana, command, topic_id=topic_id)
        for command in ("/endgame", "/newgame"):
            await wait_until_idle(telegram, redis)
            await forum.send(ana, command)
    await forum.wait_for("The round was stopped", 6)
    assert [is_board(each.text) for each in forum.sent[:4]] == [True, False, False, True]


@pytest.mark.slow
async def test_menu_edit_behind_a_full_batch_is_retried_after_a_timeout(
    services: Services, bot: Settings, redis: Redis, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    menu = await open_menu(group, ana)
    room = await register_room(services, ChatLocation(group.id))
    late = GuessResult(SCORE.guess, "late")
    async with hold_messages(group.telegram, redis), unit_of_work(services) as work:
        for content in [*[late] * MAX_BATCH, SettingsMenu(MenuPage(Setting.SIZE), menu.id)]:
            work.send(room, content)
        group.telegram.faults.append(Fault("editMessageText", group, status=500, drops=True))
    await wait_until(lambda: any(each.is_edit for each in group.sent), "the menu is edited")


@pytest.mark.slow
async def test_overtaken_messages_do_not_say_that_a_resumed_game_is_paused(
    telegram: FakeTelegram, redis: Redis, group: Chat, ana: User
) -> None:
    commands = ["/newgame", "/endgame", "/newgame", "/pause", "/endgame", "/newgame", "/resume"]
    async with hold_messages(telegram, redis):
        for command in commands:
            await group.send(ana, command)
            await wait_until_idle(telegram, redis)
    await wait_until_idle(telegram, redis)
    confirmations, stopped = group.sent
    assert confirmations.text.endswith("resumed the game.")
    assert "was stopped" in stopped.text
    assert "paused" not in stopped.text


@pytest.mark.slow
async def test_resume_is_confirmed_in_a_chat_that_was_unreachable(
    services: Services, redis: Redis, group: Chat, ana: User
) -> None:
    for command in ("/newgame", "/pause"):
        await group.send(ana, command)
        await wait_until_idle(group.telegram, redis)
    await close_chat(services, group.id)
    await group.send(ana, "/resume")
    await group.wait_for("resumed the game")


@pytest.mark.slow
async def test_alternating_rules_and_board_reposts_the_board_silently(
    bot: Settings, redis: Redis, group: Chat, ben: User
) -> None:
    await start_round(bot, group, ben)
    for command in ["/rules", "/board"] * 2:
        await wait_until_idle(group.telegram, redis)
        await group.send(ben, command)
    await wait_until_idle(group.telegram, redis)
    assert [board.is_silent for board in live_boards(group)] == [False, True, True]


async def test_help_links_to_the_admin_commands_and_both_pages_can_share_a_message(
    redis: Redis, group: Chat, ben: User
) -> None:
    async with hold_messages(group.telegram, redis):
        for command in ("/help", "/adminhelp"):
            await group.send(ben, command)
    reply = await group.wait_for("For admins: /pause · /adminhelp")
    assert reply.text.count("/ignore · ") == 1


async def guess_together(
    bot: Settings, redis: Redis, group: Chat, count: int, players: list[User]
) -> list[str]:
    """Start a round, type wrong guesses that are scored in full batches, and return them."""
    right, _ = await start_round(bot, group, group.owner)
    rows = map("".join, permutations(list_keys(live_boards(group)[-1]), 4))
    guesses = list(islice((row for row in rows if row != right), count))
    guess_queue = Lanes(redis, "cm", job_kind=JOB)
    async with hold_messages(group.telegram, redis):
        await guess_queue.pause_queue()
        for player, guess in zip(cycle(players), guesses):
            await group.send(player, guess)
        await wait_until_idle(group.telegram, redis)
        await guess_queue.resume_queue()
    await wait_until_idle(group.telegram, redis)
    return guesses


@pytest.mark.usefixtures("lasting_queue_pause")
async def test_board_lists_twelve_guesses_from_one_batch(
    bot: Settings, redis: Redis, group: Chat, ben: User
) -> None:
    guesses = await guess_together(bot, redis, group, 12, [ben])
    _, board = live_boards(group)
    assert [guess for guess in guesses if guess not in board.text.replace("\u200e", "")] == []


@pytest.mark.slow
@pytest.mark.usefixtures("lasting_queue_pause")
async def test_board_summary_counts_every_guess_and_player_of_several_batches(
    bot: Settings, redis: Redis, group: Chat
) -> None:
    players = [group.telegram.user(f"Player {number}") for number in range(60)]
    await guess_together(bot, redis, group, 130, players)
    assert "130 guesses by 60 players" in live_boards(group)[-1].text
