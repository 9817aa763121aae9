"""Renders chats with the bot's real messages into ``docs/screens``: ``make screens``."""

import asyncio
from base64 import b64encode
from collections.abc import Iterable, Sequence
from itertools import cycle
from typing import Final

from playwright.async_api import Browser, Page
from pydantic import SecretStr

from bot.composition.process import serve_telegram
from bot.settings import Settings
from bot.texts.render import Renderer
from demo.chat import list_visible
from engine.game.model import Round
from testbed.browser import open_browser
from testbed.fake_telegram import Chat, FakeTelegram, Message, User
from testbed.rounds import live_boards, read_round, start_round, tap
from testbed.waiting import wait_until
from tests.bot.telegram.daily import solve_from_card
from tests.bot.telegram.guessing import choose, open_menu
from tests.bot.telegram.nights import win
from tests.bot.telegram.phone import BIG, SMALL, Screen, show_chat
from tests.support.browser import SCREENS, fill_screens, make_daily_guesses

_SCALE: Final = 1.5
"""At a higher scale, the picture of the reveal would exceed 200 kB."""
_PLAYERS: Final = {"en": ("Ana", "Ben", "Mira", "Theo"), "ar": ("لينا", "عمر", "Sam", "نور")}


async def take(
    browser: Browser,
    name: str,
    chat: Chat,
    viewer: User,
    *,
    last: int = 100,
    screen: Screen = SMALL,
    has_keyboard: bool = False,
) -> None:
    """Save a picture of a chat's ``last`` messages."""
    page = await browser.new_page(device_scale_factor=_SCALE)
    await show_chat(page, list_visible(chat)[-last:], viewer, screen, has_keyboard=has_keyboard)
    await page.locator("body").screenshot(path=SCREENS / f"{name}.png")
    await page.close()


def list_keyboards(chat: Chat) -> list[Message]:
    return [message for message in list_visible(chat) if message.keyboard]


def make_guesses(round_: Round) -> list[tuple[str, ...]]:
    """Return six five-emoji guesses. The first scores 0; the last triggers marks for the third."""
    absent = [emoji_id for emoji_id in round_.keyboard if emoji_id not in round_.secret]
    emoji = round_.theme.emoji_of([*round_.secret, *absent])
    by_letter = dict(zip("abcdefghijkl", emoji, strict=True))
    rows = ("fghij", "kadlb", "acbke", "lcbke", "kcbae", "adlke")
    return [tuple(map(by_letter.__getitem__, row)) for row in rows]


async def wait_for_answer(chat: Chat, guess: Sequence[str], renderer: Renderer) -> None:
    """Wait until the bot shows a guess, and the chat has one board."""
    label = renderer.text("button_guess")
    await chat.wait_for("".join(guess))

    def has_one_board() -> bool:
        return sum(label in message.labels for message in list_visible(chat)) == 1

    await wait_until(has_one_board, "the old board is deleted")


async def guess_by_taps(chat: Chat, player: User, guess: Sequence[str], renderer: Renderer) -> None:
    for label in (*guess, renderer.text("button_guess")):
        boards = [message for message in list_visible(chat) if label in message.labels]
        press = await chat.press(player, boards[-1], label)
        await press.answer
    await wait_for_answer(chat, guess, renderer)


async def guess_by_typing(
    chat: Chat, player: User, guess: Sequence[str], renderer: Renderer
) -> None:
    await chat.send(player, "".join(guess))
    await wait_for_answer(chat, guess, renderer)


async def photograph(settings: Settings, redis_url: str, stop: asyncio.Event) -> None:
    """Take screenshots of a round, the daily and the settings."""
    async with FakeTelegram(is_unlimited=True) as telegram, open_browser() as browser:
        telegram.has_mini_app = True
        bot = settings.model_copy(
            update={
                "telegram_token": SecretStr(telegram.token),
                "telegram_api": telegram.url,
                "database_url": SecretStr(f"sqlite:///{settings.data_dir}/screens.sqlite"),
                "public_url": "http://127.0.0.1:18090",
                "listen": "127.0.0.1:18090",
            }
        )
        running = asyncio.create_task(
            serve_telegram(bot, redis_url, stop, is_bot=True, is_worker=True)
        )
        ana, ben, mira, theo = (telegram.user(name) for name in ("Ana", "Ben", "Mira", "Theo"))
        group = telegram.supergroup("Friday Friends", ana, ben, mira, theo)
        await group.set_status(telegram.bot, "member")
        await group.wait_for("Welcome")
        await start_round(bot, group, ana, "normal fruits")
        round_ = await read_round(bot, group)
        secret = round_.theme.emoji_of(round_.secret)
        for player, guess in zip(cycle((theo, mira, ben, ana)), make_guesses(round_)):
            await guess_by_taps(group, player, guess, Renderer())
        await take(browser, "chat-board", group, ben, last=1, screen=Screen(360, 600))
        await tap(group, mira, *secret, "Guess")
        await group.wait_for("cracked it")
        await wait_until(lambda: len(list_keyboards(group)) == 2, "the board is gone")
        await take(browser, "chat-reveal-keyboard", group, ben, has_keyboard=True)
        await photograph_group_daily(browser, bot, group, mira, ben, theo)
        await photograph_round(browser, bot, telegram, "en")
        await photograph_round(browser, bot, telegram, "ar")
        await photograph_settings(browser, bot, telegram)
        await photograph_night(browser, bot, telegram)
        stop.set()
        await running


async def photograph_round(
    browser: Browser, bot: Settings, telegram: FakeTelegram, language: str
) -> None:
    """Take screenshots of a whole round: a row for a big phone, and one for a small phone."""
    renderer = Renderer(language)
    players = [telegram.user(name, language_code=language) for name in _PLAYERS[language]]
    viewer, second, third, fourth = players
    group = telegram.supergroup("Codemojex", *players)
    await group.set_status(telegram.bot, "member")
    welcome = await group.wait_for(renderer.text("welcome"))
    group.delete(welcome)
    await group.send(viewer, "/newgame normal fruits")
    await wait_until(lambda: live_boards(group), "the round has a board")
    round_ = await read_round(bot, group)
    guesses = make_guesses(round_)
    one, two, three, four, five = round_.theme.emoji_of(round_.secret)
    page = await browser.new_page()
    rows: dict[Screen, list[bytes]] = {BIG: [], SMALL: []}

    async def shoot() -> None:
        for screen, pictures in rows.items():
            await show_chat(page, list_visible(group), viewer, screen)
            pictures.append(await page.screenshot())

    await shoot()
    await guess_by_typing(group, second, guesses[0], renderer)
    await guess_by_taps(group, third, guesses[1], renderer)
    await guess_by_typing(group, fourth, guesses[2], renderer)
    await shoot()
    await guess_by_typing(group, viewer, guesses[3], renderer)
    await guess_by_typing(group, second, guesses[4], renderer)
    await guess_by_taps(group, viewer, guesses[5], renderer)
    await shoot()
    await guess_by_typing(group, second, (one, two, four, three, five), renderer)
    await shoot()
    await group.send(third, f"{one}{two}{three}{four}{five}")
    await group.wait_for(renderer.text("secret_was", code=""))
    await wait_until(lambda: len(list_keyboards(group)) == 1, "the board is gone")
    await shoot()
    await join_pictures(page, f"chat-round-{language}", rows.values())
    await page.close()


async def join_pictures(page: Page, name: str, rows: Iterable[Sequence[bytes]]) -> None:
    content = ""
    for pictures in rows:
        sources = [f"data:image/png;base64,{b64encode(picture).decode()}" for picture in pictures]
        content += "<tr>" + "".join(f'<td><img src="{source}">' for source in sources)
    style = "border-spacing: 12px; background: #555; text-align: center"
    await page.set_content(f'<!doctype html><table style="{style}">{content}</table>')
    await page.locator("table").screenshot(path=SCREENS / f"{name}.png")


async def photograph_group_daily(
    browser: Browser, bot: Settings, group: Chat, player: User, *others: User
) -> None:
    """Solve the daily from a group, and take screenshots of the group's card before and after."""
    asked = await group.send(player, "/today")
    card = await group.wait_for("a new code every day")
    page = await browser.new_page()

    async def shoot() -> bytes:
        await show_chat(page, [asked, card], player, SMALL)
        return await page.screenshot()

    before = await shoot()
    press = await group.press(player, card, "Daily puzzle")
    await press.answer
    await photograph_daily(browser, bot, group.telegram.private(player), player)
    for wrong_guesses, friend in enumerate(others, start=2):
        await solve_from_card(bot, card, friend, wrong_guesses)
    await group.wait_for(f"{1 + len(others)} of you cracked daily puzzle")
    await join_pictures(page, "daily-group", [[before, await shoot()]])
    await page.close()


async def photograph_settings(browser: Browser, bot: Settings, telegram: FakeTelegram) -> None:
    """Take a screenshot of a paused forum's menu, on a small phone."""
    text = Renderer().text
    lina = telegram.user("Lina")
    forum = telegram.supergroup("Codemojex", lina, telegram.user("Omar"), is_forum=True)
    await forum.set_status(telegram.bot, "member")
    await forum.wait_for(text("welcome"))
    await start_round(bot, forum, lina, "normal")
    menu = await open_menu(forum, lina)
    await forum.press(lina, menu, data="c:zone:Europe/Berlin")
    await choose(menu, lina, text("button_pause_all"), text("button_pause_hour"))
    await take(browser, "settings", forum, lina, last=2)


async def photograph_night(browser: Browser, bot: Settings, telegram: FakeTelegram) -> None:
    """Take a screenshot of the result of a game night's third round."""
    ana, ben, mira = (telegram.user(name) for name in ("Ana", "Ben", "Mira"))
    group = telegram.supergroup("Friday Friends", ana, ben, mira)
    await group.send(ana, "/gamenight")
    await group.wait_for("Who wins the most")
    for number, winner in enumerate((mira, ben, mira), start=1):
        if number > 1:
            await start_round(bot, group, ana)
        await win(bot, group, winner, ana)
    await wait_until(lambda: not live_boards(group), "the board is gone")
    await take(browser, "chat-night", group, ben, last=3)


async def photograph_daily(browser: Browser, bot: Settings, private: Chat, player: User) -> None:
    """Solve the daily, and take a screenshot of its board on a small phone."""
    renderer = Renderer()
    await private.send(player, "/today")
    board = await private.wait_for(renderer.text("daily_empty"))
    daily = await read_round(bot, private)
    for number, guess in enumerate(make_daily_guesses(daily), start=1):
        for label in (*guess, renderer.text("button_guess")):
            press = await private.press(player, board, label)
            await press.answer
        await private.wait_for(f"{number}/6")
    await take(browser, "daily-board", private, player, last=1, screen=Screen(360, None))
    await private.send(player, "".join(daily.theme.emoji_of(daily.secret)))
    await private.wait_for(renderer.text("daily_record", played=1, solved=1))


if __name__ == "__main__":
    fill_screens(photograph)
