"""What the bot sends unasked arrives where the group can read it, and only where it may."""

from collections.abc import AsyncIterator

import pytest

from bot.settings import Settings
from bot.telegram.outbound import card_editor
from engine.game.model import ChatLocation
from engine.service.core.context import Services
from engine.service.operators.actions import set_room_pause
from engine.service.operators.blocks import set_block
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.room import OLGA, Room
from testbed.rounds import live_boards, read_round, start_round
from testbed.waiting import wait_until
from tests.bot.running import RunBot, wait_until_idle
from tests.bot.telegram.clock import Clock
from tests.bot.telegram.daily import solve, solve_from_card
from tests.bot.telegram.guessing import choose, hold_messages, open_menu
from tests.bot.telegram.nights import go_to, set_night, win

pytestmark = pytest.mark.usefixtures("no_chat_limits", "quick_timers")


@pytest.fixture
async def bot(
    run_bot: RunBot, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Settings]:
    """A bot at noon on a Thursday, whose timers don't wait."""
    monkeypatch.setattr(card_editor, "_CHECK_S", 0.05)
    clock.go_to(12)
    async with run_bot(calls_per_second=0) as settings:
        yield settings


@pytest.fixture
def forum(telegram: FakeTelegram, ana: User, ben: User) -> Chat:
    return telegram.supergroup("Forum", ana, ben, is_forum=True)


async def go_to_monday(clock: Clock, services: Services) -> None:
    for _ in range(4):
        await go_to(10, clock, services)


async def test_only_the_call_and_the_last_message_notify_and_the_call_stays(
    bot: Settings, services: Services, group: Chat, clock: Clock, *, ana: User, ben: User
) -> None:
    await set_night(group)
    await go_to(20, clock, services)
    assert (await group.wait_for("Who wins the most")).mentioned_ids == []
    await win(bot, group, ben, ana)
    result = await group.wait_for("The next round starts in 20 s")
    await group.press(ana, result, "▶ Next round")
    boards = await wait_until(
        lambda: [each for each in live_boards(group) if each.id > result.id], "the next board"
    )
    assert boards[0].is_silent
    assert result.is_silent
    await go_to(22, clock, services)
    last = await group.wait_for("Ben\u2069 wins the evening")
    assert "2 players" in last.text
    assert not last.is_silent
    assert last.text.endswith("Next game night: tomorrow, 20:00")
    assert 'format="r">tomorrow</tg-time>' in last.html, "it may be today for some readers"

    await go_to(20, clock, services)
    call = await group.wait_for("come and play")
    (board,) = await wait_until(
        lambda: [each for each in live_boards(group) if each.id > call.id], "the board follows"
    )
    assert (call.is_silent, board.is_silent) == (False, True)
    await win(bot, group, ana, ana)
    await wait_until_idle(group.telegram, services.redis)
    assert call.mentioned_ids == [ben.id, ana.id]
    group.telegram.assert_clean()


@pytest.mark.slow
async def test_call_mentions_five_members_and_nobody_who_has_left_without_a_notice(
    bot: Settings, services: Services, telegram: FakeTelegram, clock: Clock
) -> None:
    departed, *others = players = [telegram.user(f"Player {number}") for number in range(7)]
    group = telegram.supergroup("Friends", telegram.user("Owner"), *players)
    await set_night(group)
    await go_to(20, clock, services)
    round_ = await read_round(bot, group)
    for player in others:
        await group.send(player, "".join(round_.theme.emoji_of(round_.secret[::-1])))
    await win(bot, group, departed, others[0])
    await go_to(22, clock, services)
    group.members[departed.id].status = "left"
    await go_to(20, clock, services)
    call = await group.wait_for("come and play")
    assert len(call.mentioned_ids) == 5
    assert departed.first_name not in call.text


@pytest.mark.slow
@pytest.mark.usefixtures("bot")
async def test_admin_starts_a_night_from_the_menu(group: Chat, ben: User) -> None:
    menu = await open_menu(group, group.owner)
    await choose(menu, group.owner, "Game night")
    assert "admins" in await (await group.press(ben, menu, "▶ Start now")).answer
    await group.press(group.owner, menu, "▶ Start now")
    assert not (await group.wait_for("Game night has begun")).is_silent
    await group.wait_for("Game night · ends")
    group.telegram.assert_clean()


@pytest.mark.slow
async def test_night_is_announced_during_an_ordinary_round(
    bot: Settings, services: Services, group: Chat, clock: Clock
) -> None:
    await set_night(group)
    await start_round(bot, group, group.owner, "1 day")
    await go_to(20, clock, services)
    assert not (await group.wait_for("Game night has begun")).is_silent


@pytest.mark.slow
@pytest.mark.usefixtures("bot")
async def test_nights_go_on_after_the_group_was_read_only(
    services: Services, group: Chat, clock: Clock
) -> None:
    await set_night(group)
    group.lets_members_write = False
    for hour in [20, 22] * 3:
        await go_to(hour, clock, services)
    group.lets_members_write = True
    await go_to(20, clock, services)
    board = await group.wait_for("Who wins the most")
    await wait_until_idle(group.telegram, services.redis)
    assert "Who wins the most" in board.text
    await go_to(22, clock, services)
    assert "Next game night" in (await group.wait_for("Time's up")).text


@pytest.mark.slow
@pytest.mark.parametrize("is_reported", [True, False])
async def test_nights_stop_while_the_bot_is_removed(
    bot: Settings, services: Services, group: Chat, clock: Clock, *, is_reported: bool
) -> None:
    await set_night(group)
    await start_round(bot, group, group.owner)
    await group.send(group.owner, "/endgame")
    await wait_until_idle(group.telegram, services.redis)
    group.members[group.telegram.bot.id].status = "kicked"
    if is_reported:
        await group.set_status(group.telegram.bot, "kicked")
        await wait_until_idle(group.telegram, services.redis)
    for hour in [20, 22] * 3:
        await go_to(hour, clock, services)
    assert (await read_round(bot, group)).number == (1 if is_reported else 2)
    await group.set_status(group.telegram.bot, "member")
    await group.wait_for("Welcome")
    await go_to(20, clock, services)
    await group.wait_for("Who wins the most")


@pytest.mark.parametrize("fate", ["closed", pytest.param("deleted", marks=pytest.mark.slow)])
async def test_night_and_winners_move_to_a_topic_that_is_open(
    bot: Settings, services: Services, forum: Chat, clock: Clock, *, ben: User, fate: str
) -> None:
    playing_id, lost_id = [await forum.open_topic(forum.owner, name) for name in "AB"]
    for topic_id in (playing_id, lost_id):
        await start_round(bot, forum, forum.owner, topic_id=topic_id)
        await win(bot, forum, ben, forum.owner, topic_id)
    await set_night(forum, lost_id)
    if fate == "closed":
        forum.closed_topic_ids.add(lost_id)
    else:
        forum.topic_ids.remove(lost_id)
    await go_to(20, clock, services)
    assert (await forum.wait_for("Who wins the most")).topic_id == playing_id

    forum.closed_topic_ids.add(playing_id)
    for hour in (22, 20, 22, 20, 22):
        await go_to(hour, clock, services)
    assert (await forum.wait_for("Nobody played on three game nights")).topic_id == 0
    forum.closed_topic_ids.add(0)
    forum.closed_topic_ids.remove(playing_id)
    for _ in range(2):
        await go_to(10, clock, services)
    assert (await forum.wait_for("Last week's winners")).topic_id == playing_id


@pytest.mark.slow
@pytest.mark.usefixtures("bot")
async def test_group_hears_that_its_only_game_topic_is_closed(
    services: Services, forum: Chat, clock: Clock
) -> None:
    topic_id = await forum.open_topic(forum.owner, "Games")
    await set_night(forum, topic_id)
    menu = await open_menu(forum, forum.owner, topic_id=topic_id)
    await choose(menu, forum.owner, "Game topic", "Only in this topic")
    forum.closed_topic_ids.add(topic_id)
    forum.sent.clear()
    for hour in [20, 22] * 4:
        await go_to(hour, clock, services)
    assert ["game topic is closed" in sent.text for sent in forum.sent] == [True] * 3
    assert "Nobody played on three game nights" in forum.sent[-1].text


@pytest.mark.slow
@pytest.mark.usefixtures("bot")
async def test_forum_whose_topics_are_all_closed_costs_a_few_calls(
    services: Services, forum: Chat, clock: Clock
) -> None:
    topic_id = await forum.open_topic(forum.owner, "Games")
    await set_night(forum, topic_id)
    forum.closed_topic_ids |= {0, topic_id}
    for hour in (20, 22):
        await go_to(hour, clock, services)
    assert forum.telegram.calls["sendMessage", 400] == 2


@pytest.mark.slow
async def test_blocked_basic_group_gets_nothing(
    bot: Settings, services: Services, telegram: FakeTelegram, clock: Clock, *, ana: User, ben: User
) -> None:
    group = telegram.group("Basic", ana, ben)
    await start_round(bot, group, ana)
    await win(bot, group, ben, ana)
    await start_round(bot, group, ana)
    await set_night(group)
    await set_block(services, OLGA, ChatLocation(group.id, title="Basic"), is_blocked=True)
    group.sent.clear()
    await go_to_monday(clock, services)
    assert group.sent == []
    assert telegram.calls["sendMessage", 403] == 0


@pytest.mark.slow
async def test_player_who_may_have_left_a_group_with_hidden_members_is_named_nowhere(
    bot: Settings, services: Services, group: Chat, clock: Clock, *, ana: User, ben: User
) -> None:
    async def ask_for_top() -> str:
        group.sent.clear()
        await group.send(ana, "/top")
        return (await group.wait_for("earns 3★")).text

    group.hides_members = True
    await group.send(ana, "/today")
    await solve_from_card(bot, await group.wait_for("counts here"), ben, wrong_guesses=0)
    await go_to(10, clock, services)
    assert "Ben" in await ask_for_top()
    await solve(bot, group.telegram, ben, wrong_guesses=0)

    async def is_hidden() -> bool:
        return "👤" in await ask_for_top()

    await wait_until(is_hidden, "/top hides him")
    for _ in range(3):
        await go_to(10, clock, services)
    assert "Ben" not in (await group.wait_for("Last week's winners")).text
    await start_round(bot, group, ana)
    await win(bot, group, ana, ben)
    assert "Ben" in await ask_for_top()


@pytest.mark.slow
async def test_call_mentions_nobody_whom_telegram_does_not_confirm(
    bot: Settings, services: Services, group: Chat, clock: Clock, *, ana: User, ben: User
) -> None:
    group.hides_members = True
    await set_night(group)
    await go_to(20, clock, services)
    await win(bot, group, ben, ana)
    for hour in (22, 20):
        await go_to(hour, clock, services)
    assert "Ben" not in (await group.wait_for("Game night has begun", 2)).text


@pytest.mark.slow
async def test_digest_says_if_tonight_is_game_night(
    bot: Settings, services: Services, group: Chat, clock: Clock, ben: User
) -> None:
    await set_night(group, weekday=4)
    await group.send(ben, "/today")
    await solve_from_card(bot, await group.wait_for("counts here"), ben, wrong_guesses=0)
    await go_to(10, clock, services)
    assert "game night: today, 20:00" in (await group.wait_for("yesterday's puzzle")).text
    await solve(bot, group.telegram, ben, wrong_guesses=0)
    await go_to(22, clock, services)
    group.sent.clear()
    await go_to(10, clock, services)
    assert "game night" not in (await group.wait_for("yesterday's puzzle")).text


@pytest.mark.slow
async def test_player_turns_the_reminder_on_below_the_daily_result(
    bot: Settings, services: Services, telegram: FakeTelegram, clock: Clock, ana: User
) -> None:
    await solve(bot, telegram, ana, wrong_guesses=0)
    chat = telegram.private(ana)
    await chat.press(ana, await chat.wait_for("🎉"), "🔔 Reminder")
    menu = await chat.wait_for("I can remind you")
    await choose(menu, ana, "18:00")
    assert "Reminder: at 18:00" in menu.text
    for _ in range(2):
        await go_to(18, clock, services)
    reminder = await chat.wait_for("is waiting for you")
    assert not reminder.is_silent
    chat.sent.clear()
    await chat.press(ana, reminder, "Daily puzzle")
    await chat.wait_for("🧩")
    telegram.assert_clean()


@pytest.mark.parametrize("is_night_over", [False, True])
async def test_delayed_call_arrives_in_a_break_but_not_after_the_night(
    bot: Settings, services: Services, group: Chat, ana: User, *, is_night_over: bool
) -> None:
    await start_round(bot, group, ana)
    async with hold_messages(group.telegram, services.redis):
        for command in ["/gamenight", "/endgame"] + ["/endgame"] * is_night_over:
            await group.send(ana, command)
            await wait_until_idle(group.telegram, services.redis)
    await wait_until_idle(group.telegram, services.redis)
    calls = [each.text for each in group.sent if "Game night has begun" in each.text]
    assert len(calls) == (0 if is_night_over else 1)
    assert "The running round" not in "".join(calls)
    assert sum("Game night is over" in each.text for each in group.sent) == is_night_over


@pytest.mark.usefixtures("bot")
async def test_delayed_calls_of_two_nights_ring_once(
    services: Services, group: Chat, ana: User
) -> None:
    async with hold_messages(group.telegram, services.redis):
        for command in ("/gamenight", "/endgame", "/endgame", "/gamenight"):
            await group.send(ana, command)
            await wait_until_idle(group.telegram, services.redis)
    await wait_until_idle(group.telegram, services.redis)
    assert sum("Game night has begun" in each.text for each in group.sent) == 1


@pytest.mark.usefixtures("bot")
@pytest.mark.parametrize("commands", [["/pause"], ["/pause 5"], ["/pause", "/resume"]], ids=str)
async def test_delayed_call_says_whether_the_game_is_paused(
    services: Services, group: Chat, ana: User, commands: list[str]
) -> None:
    async with hold_messages(group.telegram, services.redis):
        for command in ["/gamenight", *commands]:
            await group.send(ana, command)
            await wait_until_idle(group.telegram, services.redis)
    call = await group.wait_for("Game night has begun")
    assert ("paused the game until" in call.text) == ("/resume" not in commands)


@pytest.mark.usefixtures("bot")
async def test_delayed_call_names_a_pause_by_an_operator(
    services: Services, group: Chat, ana: User
) -> None:
    async with hold_messages(group.telegram, services.redis):
        await group.send(ana, "/gamenight")
        await wait_until_idle(group.telegram, services.redis)
        room_id = (await Room(services, group.id).round()).room_id
        await set_room_pause(services, OLGA, room_id, is_paused=True)
    call = await group.wait_for("Game night has begun")
    assert "The bot's team paused the game" in call.text


@pytest.mark.usefixtures("bot")
async def test_greeting_and_adminhelp_name_game_night(group: Chat) -> None:
    await group.set_status(group.telegram.bot, "member")
    assert "game night" in (await group.wait_for("Welcome")).text
    await group.send(group.owner, "/adminhelp")
    assert "game night" in (await group.wait_for("/ignore")).text
