"""What a chat shows during a pause, and after it."""

import re

import pytest
from redis.asyncio import Redis

from bot.settings import Settings
from bot.telegram.buttons import callback_data
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import live_boards, read_round, start_round
from testbed.waiting import wait_until
from tests.bot.running import RunBot, wait_until_idle
from tests.bot.telegram.guessing import choose, hold_messages, open_menu

pytestmark = [pytest.mark.usefixtures("no_chat_limits"), pytest.mark.slow_variants]


async def test_paused_board_hides_deadline_and_is_reposted_with_buttons_on_resume(
    run_bot: RunBot, group: Chat, ana: User
) -> None:
    async with run_bot() as bot:
        await start_round(bot, group, ana)
        await group.send(ana, "/pause 5")
        paused = await group.wait_for("⏸")
        assert paused.text.splitlines()[0].endswith("Round 1 · paused")
        assert "Tap" not in paused.text
        await group.send(ana, "/resume")
        notice = await group.wait_for("resumed the game")
        assert notice is live_boards(group)[-1]
        assert "Guess" in notice.labels


@pytest.mark.parametrize(("command", "is_timed"), [("/pause", False), ("/pause 5", True)])
async def test_guess_in_a_pause_is_told_that_it_did_not_count_and_when_the_pause_ends(
    bot: Settings, group: Chat, ana: User, ben: User, *, command: str, is_timed: bool
) -> None:
    right, _ = await start_round(bot, group, ana)
    await group.send(ana, command)
    confirmation = await group.wait_for("paused the game")
    await group.send(ben, right)
    reply = await group.wait_for("That guess didn't count. The game is paused")
    assert "/resume" in reply.text
    ends = [re.findall(r"The pause ends at \d+:\d\d", each.text) for each in (confirmation, reply)]
    assert ends[0] == ends[1]
    assert len(ends[1]) == is_timed


async def test_unusable_duration_is_explained_during_an_endless_pause(
    bot: Settings, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    await group.send(ana, "/pause")
    await group.wait_for("paused the game")
    await group.send(ana, "/pause 1/2 hour")
    reply = await group.wait_for("To pause for a set time")
    assert "until an admin sends /resume" in reply.text


async def test_only_a_guess_is_called_a_guess_in_a_paused_private_chat(
    bot: Settings, telegram: FakeTelegram, ana: User
) -> None:
    private = telegram.private(ana)
    right, _ = await start_round(bot, private, ana)
    await private.send(ana, "/pause")
    await private.wait_for("You paused")
    await private.send(ana, "hello")
    assert "guess" not in (await private.wait_for("The game is paused. Send")).text
    await private.send(ana, right)
    await private.wait_for("That guess didn't count. The game is paused. Send /resume")


@pytest.mark.usefixtures("bot")
async def test_admin_can_follow_the_reply_to_a_pause_before_any_round(
    group: Chat, ana: User, ben: User
) -> None:
    await group.send(ana, "/pause")
    hint = await group.wait_for("No round is running")
    await group.send(ana, hint.text.split()[-1])
    await group.wait_for("paused the game")
    await group.send(ben, "/newgame")
    await group.wait_for("The game is paused")


@pytest.mark.parametrize(
    ("command", "end"), [("/pause", "until an admin"), ("/pause 2h", r"until \d+:\d\d, or until")]
)
async def test_round_over_message_and_button_mention_ongoing_pause(
    run_bot: RunBot, group: Chat, ana: User, command: str, end: str
) -> None:
    async with run_bot() as bot:
        await start_round(bot, group, ana)
        await group.send(ana, command)
        await group.wait_for("⏸")
        await group.send(ana, "/endgame")
        reveal = await group.wait_for("It was")
        assert re.search(f"The game stays paused {end}", reveal.text)
        press = await group.press(ana, reveal, reveal.labels[0])
        assert "The game is paused here" in await press.answer


async def test_private_chat_never_mentions_an_admin(
    run_bot: RunBot, telegram: FakeTelegram, ana: User
) -> None:
    private = telegram.private(ana)
    advice = "The game is paused. Send /resume to continue."
    async with run_bot():
        await private.send(ana, "/start")
        welcome = await private.wait_for("Welcome")
        await private.send(ana, "/pause")
        await private.wait_for("You paused the game.")
        for times, command in enumerate(["/today", "/board", "/endgame", "/seal"], 1):
            await private.send(ana, command)
            await private.wait_for(advice, times)
        press = await private.press(ana, welcome, "Daily puzzle")
        assert await press.answer == advice
        await private.send(ana, "/help")
        help_page = await private.wait_for("/settings")
    assert "/pause" not in help_page.text
    assert not [sent.text for sent in private.sent if "admin" in sent.text.lower()]


@pytest.mark.usefixtures("bot")
async def test_forum_menu_confirms_which_topics_were_paused(
    telegram: FakeTelegram, ana: User
) -> None:
    menu = await open_menu(telegram.supergroup("Forum", ana, is_forum=True), ana)
    assert "only to this topic" in await choose(menu, ana, "Pause here", "For an hour")
    assert "to all topics" in await choose(menu, ana, "Pause all", "For an hour")


@pytest.mark.usefixtures("quick_deletions")
@pytest.mark.parametrize("way", ["command", "menu"])
async def test_pause_notices_are_deleted_only_if_board_shows_the_pause(
    bot: Settings, group: Chat, ana: User, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    monkeypatch.setattr("bot.telegram.outbound.deletions._NOTICE_MS", 0)
    await start_round(bot, group, ana)
    await group.send(ana, "/pause")
    during_round = await group.wait_for("paused the game until an admin")
    await group.send(ana, "/endgame")
    await group.wait_for("The game stays paused")
    if way == "command":
        await group.send(ana, "/resume")
    else:
        await choose(await open_menu(group, ana), ana, "Resume")
    resumed = await group.wait_for("resumed the game")
    await group.send(ana, "/pause 2h")
    paused = await group.wait_for("paused the game for")
    await group.send(ana, "/newgame")
    rejection = await group.wait_for("The game is paused here")
    await wait_until(
        lambda: during_round.is_deleted and rejection.is_deleted, "notices are deleted"
    )
    assert (resumed.is_deleted, paused.is_deleted) == (False, False)


@pytest.mark.parametrize("command", ["/newgame", "/board", "/endgame"])
async def test_command_in_a_timed_pause_is_told_when_the_pause_ends(
    bot: Settings, group: Chat, ana: User, ben: User, command: str
) -> None:
    await start_round(bot, group, ana)
    await group.send(ana, "/pause 5")
    await group.wait_for("⏸")
    await group.send(ben, command)
    assert "The pause ends at" in (await group.wait_for("The game is paused here")).text


async def test_guess_in_a_pause_is_told_that_it_did_not_count_even_after_the_pause(
    bot: Settings, redis: Redis, group: Chat, ana: User, ben: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    await group.send(ana, "/pause 5")
    await group.wait_for("⏸")
    async with hold_messages(group.telegram, redis):
        for sender, text in ((ben, right), (ana, "/resume")):
            await group.send(sender, text)
            await wait_until_idle(group.telegram, redis)
    reply = await group.wait_for("That guess didn't count. The game was paused when you sent it.")
    assert "Ben" in reply.text
    assert "/resume" not in reply.text


async def test_press_in_a_timed_pause_is_told_when_the_pause_ends(
    bot: Settings, group: Chat, ana: User, ben: User
) -> None:
    await start_round(bot, group, ana)
    await group.send(ana, "/endgame")
    over = await group.wait_for("The round was stopped")
    await start_round(bot, group, ana)
    guess = callback_data.encode(callback_data.SubmitGuess((await read_round(bot, group)).id))
    await group.send(ana, "/pause 2h")
    board = await group.wait_for("⏸")
    presses = [
        await group.press(ben, board, data=guess),
        await group.press(ben, over, "▶ Next round"),
    ]
    for press in presses:
        assert re.search(r"The pause ends in (2 h|1 h 59 min)\.$", await press.answer)
