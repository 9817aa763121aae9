"""The daily, from the button in a group to the result in the private chat."""

from __future__ import annotations

import asyncio
import socket

import pytest
from sqlalchemy import select, update

from bot.settings import Settings
from bot.signing import sign
from engine.store.tables import daily_visits, rounds
from tests.bot.conftest import RunBot
from tests.bot.telegram.guessing import live_boards, open_database, read_round, start_round, tap
from tests.support.fake_telegram import Chat, FakeTelegram, Message, User

pytestmark = pytest.mark.parametrize("migrated_database_url", ["sqlite"], indirect=True)


async def press_today(user: User, message: Message) -> str:
    """Press *Today's code* under a group message. Return the /start parameter."""
    press = await message.chat.press(user, message, "Today's code")
    await asyncio.wait_for(press.answer, 10)
    return press.url.partition("?start=")[2]


async def has_visits(bot: Settings) -> bool:
    """Whether a result counts for any chat."""
    async with open_database(bot) as database, database.reading() as sql:
        return (await sql.execute(select(daily_visits))).first() is not None


async def test_member_comes_from_the_group_and_solves_the_code_alone(
    telegram: FakeTelegram, bot: Settings, group: Chat, ben: User
) -> None:
    await group.send(ben, "/today")
    word = await press_today(ben, await group.wait_for("a new code every day"))
    private = telegram.private(ben)
    await private.send(ben, f"/start {word}")
    await private.wait_for("You have 8 guesses")
    daily = await read_round(bot, private)
    secret = daily.theme.emoji_of(daily.secret)
    await tap(private, ben, *reversed(secret), "Guess")
    await private.wait_for("1 of 8 guesses")
    await tap(private, ben, *secret, "Guess")
    over = await private.wait_for("You cracked today's code in 2 guesses!")
    assert not live_boards(private)
    copied = over.keyboard[0][0]["copy_text"]["text"]
    assert copied.splitlines()[0] == "I cracked the emoji code of the day in 2 guesses!"
    assert not set(copied) & set("".join(secret))
    assert await has_visits(bot)
    await group.send_service(ben, {"left_chat_member": ben.to_dict()})
    await group.send(ben, "/rules")
    await group.wait_for("The rules")
    assert not await has_visits(bot), "who left the group doesn't count there"
    telegram.assert_clean()


async def test_invalid_daily_link_is_refused_and_changes_nothing(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat, ana: User, ben: User
) -> None:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"
    async with run_bot(listen=address, public_url=f"http://{address}") as bot:
        await start_round(bot, group, ana)
        await group.send(ana, "/endgame")
        word = await press_today(ben, await group.wait_for("It was"))
        assert telegram.calls["answerCallbackQuery by response", 200] == 1
        await telegram.private(ana).send(ana, f"/start {word}")
        await telegram.private(ana).wait_for("for another player")
        day, digits, _ = word.split("-")
        yesterday = int(day.removeprefix("d")) - 1
        signature = sign(telegram.token.encode(), "daily", f"{yesterday} {digits} {ben.id}")
        private = telegram.private(ben)
        await private.send(ben, f"/start d{yesterday}-{digits}-{signature}")
        await private.wait_for("an earlier code")
        await group.set_status(telegram.bot, "administrator")
        await group.set_status(ben, "left")
        await private.send(ben, f"/start {word}")
        left = await private.wait_for("left that chat")
        press = await private.press(ben, left, "Today's code")
        assert await press.answer == ""
        await private.wait_for("You have 8 guesses")
    telegram.assert_clean()


async def test_daily_seal_reveals_the_secret_only_the_next_day(
    telegram: FakeTelegram, bot: Settings, ben: User
) -> None:
    private = telegram.private(ben)
    await private.send(ben, "/start today")
    await private.wait_for("You have 8 guesses")
    daily = await read_round(bot, private)
    wrong = "".join(reversed(daily.theme.emoji_of(daily.secret)))
    for _ in range(8):
        await private.send(ben, wrong)
    over = await private.wait_for("your last guess")
    for command in ("/me", "/board", "/top", "/rules", "/newgame"):
        await private.send(ben, command)
    await private.wait_for("The rules")
    await private.wait_for("Be the first")
    press = await private.press(ben, over, "🔒 Fair? Check")
    assert daily.commitment in await press.answer
    secret = "".join(daily.theme.emoji_of(daily.secret))
    shown = "".join(sent.text for sent in private.sent)
    assert secret not in shown
    assert daily.nonce not in shown
    async with open_database(bot) as database, database.transaction() as sql:
        await sql.execute(update(rounds).where(rounds.c.id == daily.id).values(day=1))
    await private.press(ben, over, "🔒 Fair? Check")
    explained = await private.wait_for(daily.nonce)
    assert secret in explained.text
