"""Helpers for solving the daily puzzle in a simulated private chat."""

from itertools import islice, permutations

from bot.settings import Settings
from testbed.fake_telegram import FakeTelegram, Message, User
from testbed.rounds import read_round
from testbed.waiting import wait_until


async def press_today(card: Message, player: User) -> None:
    press = await card.chat.press(player, card, card.labels[0])
    await wait_until(press.answer.done, "the press is answered")


async def solve(bot: Settings, telegram: FakeTelegram, player: User, wrong_guesses: int) -> None:
    private = telegram.private(player)
    private.sent.clear()
    await private.send(player, "/today")
    await private.wait_for("🧩")
    daily = await read_round(bot, private)
    wrong = islice(permutations(daily.secret), 1, wrong_guesses + 1)
    for row in [*wrong, daily.secret]:
        await private.send(player, "".join(daily.theme.emoji_of(row)))
    await private.wait_for("🎉")


async def solve_from_card(bot: Settings, card: Message, player: User, wrong_guesses: int) -> None:
    await press_today(card, player)
    await solve(bot, card.chat.telegram, player, wrong_guesses)
