"""``codemojex doctor --chat`` sends a test board to a chat and explains any Telegram errors."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from subprocess import Popen

import pytest

from bot.cli.doctor.chat import check_chat
from bot.texts.render import Renderer
from testbed.fake_telegram import Call, Chat, FakeTelegram, Fault, User
from testbed.rounds import live_boards, read_round, start_round
from testbed.waiting import TIMEOUT_S
from tests.bot.cli import program
from tests.bot.cli.findings import Lines
from tests.bot.running import RunBot, make_settings

Check = Callable[..., Awaitable[str]]


@pytest.fixture
def check(telegram: FakeTelegram) -> Check:
    """Runs the check in this process, and returns its lines."""
    settings = make_settings(telegram)

    async def run(chat_id: int, topic_id: int | None = None) -> str:
        lines = Lines()
        await check_chat(lines, settings, chat_id, topic_id)
        return "\n".join(lines)

    return run


@pytest.mark.slow
async def test_chat_check_sends_edits_and_deletes_a_board_without_affecting_the_game(
    telegram: FakeTelegram,
    run_bot: RunBot,
    program_server: Popen[str],
    group: Chat,
    tmp_path: Path,
) -> None:
    environment = {"TELEGRAM_TOKEN": telegram.token, "CODEMOJEX_TELEGRAM_API": telegram.url}

    async def run(*options: str, **changes: str) -> program.Done:
        return await program.run(
            program_server, tmp_path, environment | changes, "doctor", *options
        )

    async with run_bot() as bot:
        await start_round(bot, group, group.owner)
        boards = live_boards(group)
        round_ = await read_round(bot, group)
        done = await run("--chat", str(group.id))
        _, sent, edited = group.sent
        assert (live_boards(group), sent.message.is_deleted) == (boards, True)
        sent.message.is_deleted = False  # players can press it until it is deleted
        for label in sent.message.labels:
            press = await group.press(group.owner, sent.message, label)
            toast = await asyncio.wait_for(press.answer, TIMEOUT_S)
            assert toast == Renderer().text("toast_unknown")
        assert await read_round(bot, group) == round_
        assert not boards[0].is_deleted
    assert (done.code, done.error) == (0, "")
    assert done.out.splitlines() == [
        "ok       the token is valid for @codemojex_bot",
        f'ok       {group.id} is the supergroup "Friday Friends"',
        "ok       the bot is a member, and players can tap and type guesses",
        "ok       sent a board with notifications disabled",
        "ok       edited the board",
        "ok       deleted the board",
        "note     to check whether the bot is running, run `doctor` without --chat",
    ]
    assert "I hid a code" in sent.text
    assert "%👑" in edited.text
    assert sent.message.is_silent
    telegram.assert_clean()

    assert (await run("--chat", "-1")).code == 1
    assert (await run("--topic", "5")).code == 2
    refused = await run("--chat", "-1", TELEGRAM_TOKEN="1:" + "x" * 35)
    assert "@BotFather" in refused.error
    assert "xxx" not in refused.out + refused.error


async def test_chat_check_does_not_consume_updates_or_change_bot_settings(
    telegram: FakeTelegram, check: Check, group: Chat
) -> None:
    calls: list[Call] = []
    telegram.on_call = calls.append
    await check(group.id)
    reads = ["getMe", "getChat", "getChatMember"]
    writes = ["sendMessage", "editMessageText", "deleteMessage"]
    assert [call.method for call in calls] == reads + writes


async def test_chat_check_sends_a_board_in_every_chat_type(
    telegram: FakeTelegram, check: Check, ana: User
) -> None:
    forum = telegram.supergroup("Forum\x1b[2J", ana, is_forum=True)
    topic_id = await forum.open_topic(ana, "Games")
    await forum.set_status(telegram.bot, "administrator")
    small = telegram.group("Small", ana)
    large = await small.migrate()
    telegram.reads_all = False
    outputs = {
        "is a private chat": await check(telegram.private(ana).id),
        "to the General topic": await check(forum.id),
        'the forum "Forum[2J"\nok the bot is an admin': await check(forum.id, 1),
        f"to topic {topic_id}": await check(forum.id, topic_id),
        f"its ID is now {large.id}": await check(small.id),
        "make it an admin if players want to type": await check(large.id),
    }
    for expected, output in outputs.items():
        assert expected in output
        assert "PROBLEM" not in output
        assert output.endswith("ok deleted the board")
    assert [sent.message.topic_id for sent in forum.sent if not sent.is_edit] == [0, 0, topic_id]
    telegram.assert_clean()


async def test_slow_mode_is_reported_unless_the_bot_is_an_admin(
    telegram: FakeTelegram, check: Check, group: Chat
) -> None:
    group.slow_mode_s = 60
    assert "every 60 s, so replies will be delayed; make the bot an admin" in await check(group.id)
    await group.set_status(telegram.bot, "administrator")
    assert "PROBLEM" not in await check(group.id)


async def test_telegram_errors_are_shown_with_a_suggested_fix(
    telegram: FakeTelegram, check: Check, ana: User
) -> None:
    kicked, muted, closed = [telegram.supergroup(name, ana) for name in "ABC"]
    await kicked.set_status(telegram.bot, "kicked")
    await muted.set_status(telegram.bot, "restricted")
    closed.lets_members_write = False
    blocked = telegram.private(ana)
    await blocked.set_status(telegram.bot, "kicked")
    forum = telegram.supergroup("Forum", ana, is_forum=True)
    forum.closed_topic_ids.add(0)
    news = telegram.channel("News", ana)
    no_rights = (
        "PROBLEM the bot is a member but cannot send messages; allow the bot to send messages in "
        "the group, or make it an admin\nPROBLEM cannot send a board: Telegram returned "
        '"Bad Request: not enough rights to send text messages to the chat" (400); allow the bot'
    )
    assert '"Bad Request: chat not found" (400); check the ID' in await check(-1)
    assert 'kicked from the supergroup chat" (403); add the bot' in await check(kicked.id)
    assert 'blocked by the user" (403); unblock' in await check(blocked.id)
    assert no_rights in await check(muted.id)
    assert no_rights in await check(closed.id)
    assert '"Bad Request: TOPIC_CLOSED" (400); reopen the topic' in await check(forum.id)
    assert 'thread not found" (400); check --topic' in await check(forum.id, 7)
    assert "check its discussion group" in await check(news.id)
    assert not news.sent


async def test_board_is_deleted_after_a_failed_edit_and_the_token_is_never_shown(
    telegram: FakeTelegram, check: Check, group: Chat
) -> None:
    page = f"<h1>Access to /bot{telegram.token}/editMessageText is denied</h1>"
    telegram.faults.append(Fault("editMessageText", status=403, body=page.encode()))
    output = await check(group.id)
    assert "PROBLEM cannot edit the board: no response from Telegram" in output
    assert telegram.token not in output
    assert not live_boards(group)

    telegram.faults.append(Fault("deleteMessage", retry_after_s=7))
    output = await check(group.id)
    assert 'manually): Telegram returned "Too Many Requests: retry after 7"' in output
