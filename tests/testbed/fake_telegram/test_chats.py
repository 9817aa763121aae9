"""The fake's chats, validation and rate limits."""

import asyncio
import time
from typing import Any

import pytest
from telegram import Bot, InlineKeyboardButton, InlineKeyboardMarkup, ReplyParameters, WebAppInfo
from telegram.error import BadRequest, ChatMigrated, Forbidden, NetworkError, RetryAfter, TimedOut

from testbed.fake_telegram import Chat, FakeTelegram, Fault, GlobalLimit, User
from testbed.fake_telegram.errors import ApiError
from testbed.http_client import open_http
from testbed.waiting import wait_until
from tests.testbed.fake_telegram.client import connect


def keyboard(*labels: str, **button: Any) -> InlineKeyboardMarkup:
    return InlineKeyboardMarkup(
        [[InlineKeyboardButton(label, **button or {"callback_data": label}) for label in labels]]
    )


async def test_bot_can_reply_to_message_and_button_press(
    telegram: FakeTelegram, bot: Bot, room: Chat, ana: User, ben: User
) -> None:
    await room.send(ana, "🍎 /newgame now")
    (update,) = await bot.get_updates()
    message = update.message
    assert message is not None
    assert list(message.parse_entities()) == [message.entities[0]]
    assert message.parse_entity(message.entities[0]) == "/newgame"
    reply = ReplyParameters(message.message_id)
    time = '<tg-time unix="1700000000" format="r">soon</tg-time>'
    html = f'A <b>round</b> &lt;<a href="https://t.me">🍎</a>, {time}'
    sent = await bot.send_message(
        room.id, html, "HTML", reply_parameters=reply, reply_markup=keyboard("🍎", "🍌")
    )
    assert [(entity.type, sent.parse_entity(entity)) for entity in sent.entities] == [
        ("bold", "round"),
        ("text_link", "🍎"),
        ("date_time", "soon"),
    ]
    shown = await room.wait_for("A round <🍎")
    assert (shown.html, shown.labels, shown.reply_to) == (
        html,
        ["🍎", "🍌"],
        room.messages[message.message_id],
    )

    press = await room.press(ben, shown, "🍌")
    query = (await bot.get_updates(update.update_id + 1))[0].callback_query
    assert query is not None
    assert (query.data, query.from_user.first_name) == ("🍌", "Ben")
    await query.answer("Taken")
    assert await press.answer == "Taken"
    await bot.edit_message_text("Over", room.id, shown.id)
    assert [sent.text for sent in room.sent] == ["A round <🍎, soon", "Over"]
    telegram.assert_clean()


@pytest.mark.parametrize(
    ("parameters", "error", "is_problem"),
    [
        ({"text": "<b>x"}, 'can\'t find end tag corresponding to start tag "b"', True),
        ({"text": "<b><i>x</b></i>"}, "unexpected end tag", True),
        ({"text": "🍎 <3"}, 'unsupported start tag "" at byte offset 5', True),
        ({"text": "🍎" * 2_049}, "Message is too long", True),
        ({"text": "<b> </b>"}, "Message text is empty", False),
        ({"text": "x", "message_thread_id": 1}, "Message thread not found", True),
        ({"text": "x", "message_thread_id": 9}, "Message thread not found", False),
        (
            {"text": "x", "reply_parameters": ReplyParameters(1)},
            "Message to be replied not found",
            True,
        ),
        (
            {"text": "x", "reply_markup": keyboard("x", callback_data="🍎" * 17)},
            "Button_data_invalid",
            True,
        ),
        (
            {"text": "x", "reply_markup": keyboard("x", web_app=WebAppInfo("https://x"))},
            "Button_type_invalid",
            True,
        ),
    ],
)
async def test_invalid_messages_are_rejected(
    telegram: FakeTelegram,
    bot: Bot,
    room: Chat,
    parameters: dict[str, Any],
    error: str,
    *,
    is_problem: bool,
) -> None:
    with pytest.raises(BadRequest, match=error):
        await bot.send_message(room.id, parse_mode="HTML", **parameters)
    assert bool(telegram.problems) is is_problem
    assert not room.sent
    await bot.send_message(
        room.id, "🍎" * 2_048, reply_markup=keyboard(*"123456789", callback_data="🍎" * 16)
    )


async def test_reply_in_another_chat_or_topic_fails_the_test(
    telegram: FakeTelegram, bot: Bot, ana: User
) -> None:
    forum, other = (
        telegram.supergroup("Forum", ana, is_forum=True),
        telegram.supergroup("Other", ana),
    )
    topic_id = await forum.open_topic(ana, "Fruits")
    reply = ReplyParameters(
        (await forum.send(ana, "?", topic_id=topic_id)).id, allow_sending_without_reply=True
    )
    await bot.send_message(forum.id, "right", message_thread_id=topic_id, reply_parameters=reply)
    telegram.assert_clean()
    await bot.send_message(forum.id, "one", reply_parameters=reply)
    await bot.send_message(other.id, "two", reply_parameters=reply)
    with pytest.raises(
        AssertionError, match=r"Forum: a reply in another topic: one\nOther: .*another chat.*: two"
    ):
        telegram.assert_clean()
    forum.closed_topic_ids.add(topic_id)
    with pytest.raises(BadRequest, match="Topic_closed"):
        await bot.send_message(forum.id, "x", message_thread_id=topic_id)


async def test_unchanged_edit_and_late_callback_answer_are_rejected(
    bot: Bot, room: Chat, ana: User
) -> None:
    sent = await bot.send_message(room.id, "x", reply_markup=keyboard("a"))
    with pytest.raises(BadRequest, match="Message is not modified"):
        await bot.edit_message_text("x", room.id, sent.message_id, reply_markup=keyboard("a"))
    message = room.messages[sent.message_id]
    old, new = (
        await room.press(ana, message, "a", is_expired=True),
        await room.press(ana, message, data="forged"),
    )
    assert await bot.answer_callback_query(new.id)
    for press in (old, new):
        with pytest.raises(BadRequest, match="Query is too old"):
            await bot.answer_callback_query(press.id)
    await bot.delete_message(room.id, sent.message_id)
    with pytest.raises(BadRequest, match="Message to edit not found"):
        await bot.edit_message_text("y", room.id, sent.message_id)


async def test_one_call_after_a_kick_or_block_is_tolerated(
    telegram: FakeTelegram, bot: Bot, room: Chat, ana: User
) -> None:
    for chat, reason in (
        (room, "kicked from the supergroup chat"),
        (telegram.private(ana), "blocked by the user"),
    ):
        await chat.set_status(telegram.bot, "kicked")
        await chat.send(ana, "unheard")
        change = (await bot.get_updates(-1))[0].my_chat_member
        assert change is not None
        assert change.new_chat_member.status == "kicked"
        with pytest.raises(Forbidden, match=reason):
            await bot.send_message(chat.id, "x")
        telegram.assert_clean()
    await chat.set_status(telegram.bot, "member")
    await bot.send_message(chat.id, "x")


@pytest.mark.parametrize(
    "notices", [["migrate_to_chat_id", "migrate_from_chat_id"], ["migrate_from_chat_id"], []]
)
async def test_group_can_migrate_to_supergroup(
    telegram: FakeTelegram, bot: Bot, ana: User, notices: list[str]
) -> None:
    group = telegram.group("Small", ana)
    asked = await group.send(ana, "?")
    chat = await group.migrate(notices)
    messages = [update.message for update in (await bot.get_updates())[1:]]
    assert [(m.migrate_to_chat_id, m.migrate_from_chat_id) for m in messages if m] == [
        (chat.id, None) if notice == "migrate_to_chat_id" else (None, group.id)
        for notice in notices
    ]
    with pytest.raises(ChatMigrated) as refused:
        await bot.send_message(group.id, "x")
    assert refused.value.new_chat_id == chat.id
    await bot.send_message(
        chat.id, "x", reply_parameters=ReplyParameters(asked.id, allow_sending_without_reply=True)
    )
    telegram.assert_clean()


async def test_bot_sees_only_recent_members_unless_it_is_an_admin(
    telegram: FakeTelegram, bot: Bot, room: Chat, ana: User, ben: User
) -> None:
    await room.send(ana, "here")
    assert (await bot.get_chat_member(room.id, ana.id)).status == "creator"
    with pytest.raises(BadRequest, match="Participant_id_invalid"):
        await bot.get_chat_member(room.id, ben.id)
    await room.set_status(telegram.bot, "administrator")
    for status in ("administrator", "restricted", "left", "kicked"):
        await room.set_status(ben, status)
        assert (await bot.get_chat_member(room.id, ben.id)).status == status
    assert (await bot.get_chat(room.id)).title == "Room"


async def test_privacy_mode_delivers_only_commands_and_replies() -> None:
    async with (
        FakeTelegram(reads_all=False) as telegram,
        connect(telegram.url, telegram.token) as bot,
    ):
        assert bot.can_read_all_group_messages is False
        ana = telegram.user("Ana")
        room = telegram.supergroup("Room", ana)
        sent = await bot.send_message(room.id, "x")
        for text in ("no", "/no@other_bot", "/yes", "/yes@codemojex_bot me"):
            await room.send(ana, text)
        await room.send(ana, "yes", reply_to=room.messages[sent.message_id])
        messages = [update.message for update in await bot.get_updates() if update.message]
        assert [message.text for message in messages] == ["/yes", "/yes@codemojex_bot me", "yes"]
        # A reply chain is a thread but not a topic.
        assert (messages[-1].message_thread_id, messages[-1].is_topic_message) == (
            sent.message_id,
            None,
        )


async def test_group_allows_20_messages_and_edits_per_minute() -> None:
    async with FakeTelegram() as telegram, connect(telegram.url, telegram.token) as bot:
        room = telegram.supergroup("Room", telegram.user("Ana"))
        sent = await bot.send_message(room.id, "0")
        for number in range(1, 20):
            await bot.edit_message_text(str(number), room.id, sent.message_id)
        telegram.assert_clean()
        with pytest.raises(RetryAfter):
            await bot.send_message(room.id, "one too many")
        assert telegram.problems == ["Room: over 20 calls in 60000 ms"]


async def test_slow_mode_rejects_second_message_but_allows_edits(bot: Bot, room: Chat) -> None:
    room.slow_mode_s = 60
    sent = await bot.send_message(room.id, "first")
    await bot.edit_message_text("edited", room.id, sent.message_id)
    with pytest.raises(RetryAfter):
        await bot.send_message(room.id, "second")


@pytest.mark.parametrize(
    ("limit", "waits_s"),
    [(GlobalLimit.NONE, set()), (GlobalLimit.REFUSE, {1}), (GlobalLimit.BAN, {10})],
)
async def test_global_limit_rejects_calls_over_30_per_second(
    telegram: FakeTelegram, ana: User, limit: GlobalLimit, waits_s: set[int]
) -> None:
    telegram.limits.global_limit = limit
    chats = [telegram.supergroup("Room", ana) for _ in range(32)]
    calls = [telegram.limits.count(chat, is_edit=False) for chat in chats]
    errors = await asyncio.gather(*calls, return_exceptions=True)
    assert errors[:30] == [None] * 30
    refusals = [error for error in errors if isinstance(error, ApiError)]
    assert {rejection.parameters["retry_after"] for rejection in refusals} == waits_s


async def test_global_limit_can_delay_calls_instead_of_rejecting_them(
    telegram: FakeTelegram, ana: User
) -> None:
    telegram.limits.global_limit = GlobalLimit.HOLD
    chats = [telegram.supergroup("Room", ana) for _ in range(31)]
    started_s = time.monotonic()
    await asyncio.gather(*(telegram.limits.count(chat, is_edit=False) for chat in chats))
    assert time.monotonic() - started_s > 0.9


async def test_injected_faults_fail_calls(telegram: FakeTelegram, bot: Bot, room: Chat) -> None:
    faults = [
        (Fault("sendMessage", room, status=502, body=b"<h1>Bad Gateway</h1>"), NetworkError, 0),
        (Fault(status=400, description="Bad Request: CHAT_RESTRICTED"), BadRequest, 0),
        (Fault(body=b"null"), Exception, 1),
        (Fault(drops=True), NetworkError, 1),
    ]
    for fault, error, stored in faults:
        room.sent.clear()
        telegram.faults.append(fault)
        with pytest.raises(error):
            await bot.send_message(room.id, "x")
        assert len(room.sent) == stored
        await bot.send_message(room.id, "it is over")
    telegram.faults.append(Fault(retry_after_s=600))
    for _ in range(2):
        with pytest.raises(RetryAfter):  # the first 429 also blocks the second call
            await bot.send_message(room.id, "x")


async def test_call_with_a_delayed_response_takes_effect(
    telegram: FakeTelegram, bot: Bot, room: Chat
) -> None:
    telegram.faults.append(Fault(delay_ms=3_600_000))
    with pytest.raises(TimedOut):
        await bot.send_message(room.id, "x", read_timeout=0.1)
    await wait_until(lambda: room.sent, "the chat shows the message")
    await bot.send_message(room.id, "it is over")


async def test_slow_response_arrives_in_chunks(telegram: FakeTelegram) -> None:
    telegram.faults.append(Fault(drip_ms=1))
    url = f"{telegram.url}/bot{telegram.token}/getMe"
    async with open_http() as http, http.stream("POST", url) as response:
        pieces = [piece async for piece in response.aiter_raw()]
    assert len(pieces) > 1
