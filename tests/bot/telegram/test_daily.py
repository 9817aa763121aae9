"""The daily puzzle, from the button in a group to the result in the private chat."""

from itertools import permutations
from urllib.parse import parse_qs, urlsplit

import pytest
from redis.asyncio import Redis
from sqlalchemy import update

from bot.settings import Settings
from engine.store.tables import rounds
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import live_boards, open_database, read_round, tap
from testbed.waiting import wait_until
from tests.bot.running import wait_until_idle
from tests.bot.telegram.links import open_from


@pytest.mark.usefixtures("quick_deletions")
async def test_member_solves_daily_puzzle_privately_without_spoiling_it_for_group(
    telegram: FakeTelegram, bot: Settings, redis: Redis, group: Chat, ben: User
) -> None:
    ana = group.owner
    await group.send(ben, "/today")
    private = telegram.private(ben)
    await open_from(await group.wait_for("a new code every day"), ben, private)
    daily = await read_round(bot, private)
    secret = daily.theme.emoji_of(daily.secret)
    absent = min(set(daily.theme.emoji_of(daily.keyboard)) - set(secret))
    toast = await tap(private, ben, secret[1], absent, *secret[2:], "Guess")
    marks = "🟡❌🟩🟩🟩"
    assert marks in toast
    board = await private.wait_for("1/6")
    assert marks in board.text
    signed = {label for label in board.labels if label[-1] in "✓✕"}
    assert signed == {f"{absent}✕", *(f"{emoji}✓" for emoji in secret[1:])}
    await tap(private, ben, *secret, "Guess")
    over = await private.wait_for("in 2 guesses!")
    await wait_until(lambda: not live_boards(private), "the board is gone")
    (shared,) = parse_qs(urlsplit(over.keyboard[0][0]["url"]).query)["url"]
    assert shared.replace("\u200e", "").splitlines()[1:3] == [f"{marks} 76%", "🟩🟩🟩🟩🟩 100%"]
    await private.press(ben, over, "▶ Play a round")
    await private.wait_for("Round 2")

    await group.send(ana, "/today")
    standings = await group.wait_for("👑 2 guesses: \u2068Ben")
    assert not any(emoji in shared + standings.text for emoji in secret)
    await group.send_service(ben, {"left_chat_member": ben.to_dict()})
    await wait_until_idle(telegram, redis)
    await group.send(ana, "/today")
    assert "Ben" not in (await group.wait_for("a new code every day", 3)).text
    telegram.assert_clean()


async def test_non_member_result_does_not_count_in_public_group(
    telegram: FakeTelegram, bot: Settings, redis: Redis, group: Chat, ben: User
) -> None:
    ana = group.owner
    await group.send(ana, "/today")
    message = await group.wait_for("a new code every day")
    await group.set_status(telegram.bot, "administrator")
    await group.set_status(ben, "left")
    await wait_until_idle(telegram, redis)
    private = telegram.private(ben)
    await open_from(message, ben, private)
    daily = await read_round(bot, private)
    await private.send(ben, "".join(daily.theme.emoji_of(daily.secret)))
    await private.wait_for("with your first guess!")
    await group.send(ana, "/today")
    assert "Ben" not in (await group.wait_for("a new code every day", 2)).text


@pytest.mark.usefixtures("no_chat_limits")
async def test_daily_result_mentions_utc_and_prompts_for_time_zone_if_unset(
    telegram: FakeTelegram, bot: Settings, group: Chat, ben: User
) -> None:
    private = telegram.private(ben)
    await group.send(ben, "/today")
    await open_from(await group.wait_for("a new code every day"), ben, private)
    daily = await read_round(bot, private)
    await private.send(ben, "".join(daily.theme.emoji_of(daily.secret)))
    await private.press(ben, await private.wait_for("midnight UTC"), "🕒 Time zone")
    menu = await private.wait_for("What time is it where you are?")
    choice = await private.press(ben, menu, data="c:zone:UTC")
    await choice.answer  # a setting and a command wait in different groups of the queue
    await private.send(ben, "/today")
    result = await private.wait_for("with your first guess!", 2)
    assert "UTC" not in result.text
    assert "🕒 Time zone" not in result.labels


@pytest.mark.usefixtures("no_chat_limits")
async def test_losing_player_sees_code_and_can_verify_it_after_puzzle_closes(
    telegram: FakeTelegram, bot: Settings, ben: User
) -> None:
    private = telegram.private(ben)
    await private.send(ben, "/start today")
    await private.wait_for("6 guesses")
    await private.send(ben, "/rules")
    await private.wait_for("I mark every place")
    daily = await read_round(bot, private)
    right, *wrong = permutations(daily.theme.emoji_of(daily.secret))
    for guess in wrong[:6]:
        await private.send(ben, "".join(guess))
    over = await private.wait_for("your last guess")
    assert "".join(right) in over.text
    await private.send(ben, "/newgame")
    await private.send(ben, "/endgame")
    await private.send(ben, "/seal")
    await private.wait_for(daily.commitment)
    assert not any(daily.nonce in sent.text for sent in private.sent)

    async with open_database(bot) as database, database.transaction() as sql:
        await sql.execute(update(rounds).where(rounds.c.id == daily.id).values(day=1))
    await private.send(ben, "/today")  # a newer daily, which is still secret
    await private.send(ben, "/seal")
    await private.wait_for(daily.nonce)


@pytest.mark.usefixtures("bot")
async def test_reminder_link_opens_that_setting(telegram: FakeTelegram, ben: User) -> None:
    private = telegram.private(ben)
    await private.send(ben, "/start reminder")
    menu = await private.wait_for("I can remind you")
    await private.press(ben, menu, "9:00")
    await private.wait_for("Reminder: at 9:00")
