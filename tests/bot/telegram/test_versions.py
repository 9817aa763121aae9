"""Behaviour with the newest Bot API and with older servers."""

import re

import pytest

from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import start_round, wait_for_score
from testbed.waiting import wait_until
from tests.bot.running import RunBot


async def test_typed_guesses_work_in_groups_without_botfather_setup(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat, ana: User
) -> None:
    telegram.reads_all = False
    async with run_bot() as bot:
        await group.set_status(telegram.bot, "member")
        assert "make me an admin" not in (await group.wait_for("Welcome")).text
        _, wrong = await start_round(bot, group, ana)
        await group.send(ana, wrong)
        await wait_for_score(group)
    telegram.assert_clean()


async def test_on_an_older_server_the_bot_says_how_to_allow_typed_guesses(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat
) -> None:
    telegram.reads_all = False
    telegram.is_old = True
    async with run_bot():
        await group.set_status(telegram.bot, "member")
        assert "make me an admin" in (await group.wait_for("Welcome")).text
    telegram.assert_clean()


@pytest.mark.publishes_profile
async def test_older_server_causes_no_warning_if_privacy_mode_is_already_off(
    telegram: FakeTelegram, run_bot: RunBot, caplog: pytest.LogCaptureFixture
) -> None:
    telegram.is_old = True
    async with run_bot():
        await wait_until(lambda: telegram.descriptions, "the bot has started")
    assert "/setprivacy" not in caplog.text
    assert not telegram.calls["setMySettings", 404]


@pytest.mark.usefixtures("no_chat_limits")
async def test_profile_and_leaderboard_are_posted_in_the_chat(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat, ana: User
) -> None:
    answers = {
        "/me": "1 guess this round",
        "/top@codemojex_bot": "rounds with two or more players",
    }
    async with run_bot() as bot:
        _, wrong = await start_round(bot, group, ana)
        await group.send(ana, wrong)
        await wait_for_score(group)
        for command, answer in answers.items():
            request = await group.send(ana, command)
            assert (await group.wait_for(answer)).reply_to is request
    telegram.assert_clean()


@pytest.mark.publishes_profile
async def test_help_lists_the_commands_of_the_menu(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat, ana: User
) -> None:
    async with run_bot():
        await wait_until(lambda: telegram.descriptions, "the menus are published")
        await group.send(ana, "/help")
        help_page = await group.wait_for("Commands")
        await group.send(ana, "/adminhelp")
        admin_page = await group.wait_for("/ignore")
    listed = re.findall(r"^/(\w+)", f"{help_page.text}\n{admin_page.text}", re.MULTILINE)
    commands = telegram.commands["all_private_chats"] + telegram.commands["all_chat_administrators"]
    menu = {command["command"] for command in commands}
    assert sorted(listed) == sorted(menu)
    telegram.assert_clean()
