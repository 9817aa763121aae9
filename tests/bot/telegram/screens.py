"""Renders chats with the bot's real messages into ``docs/screens``: ``make screens``."""

from __future__ import annotations

import asyncio
import html
from base64 import b64encode
from collections.abc import Sequence
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Final

from playwright.async_api import Browser
from pydantic import SecretStr

from bot.cli.serve import serve_telegram
from bot.settings import Settings
from bot.texts.render import Renderer
from demo.chat import STATIC, draw, list_visible
from engine.game.model import Round
from engine.game.themes import THEMES
from tests.bot.telegram.guessing import (
    choose,
    open_menu,
    read_round,
    start_round,
    tap,
)
from tests.support.browser import SCREENS, fill_screens, open_browser
from tests.support.fake_telegram import Chat, FakeTelegram, User
from tests.support.room import make_daily_guesses
from tests.support.waiting import wait_until

STYLE: Final = (STATIC / "chat.css").read_text() + Path(__file__).with_suffix(".css").read_text()
_KEYBOARD: Final = " ".join((*THEMES["fruits"].emoji, *THEMES["animals"].emoji))
_PLAYERS: Final = {"en": ("Ana", "Ben", "Mira"), "ar": ("لينا", "عمر", "Sam")}


async def take(
    browser: Browser,
    name: str | None,
    chat: Chat,
    viewer: User,
    *,
    toast: str = "",
    last: int = 100,
    width: int = 390,
    has_keyboard: bool = False,
    is_small: bool = False,
) -> bytes:
    """Draw a chat's last messages, and a toast above them. Save the PNG if it has a ``name``.

    ``has_keyboard``: draw them as a small phone shows them while its emoji keyboard is open.
    ``is_small``: draw them at that phone's height, without a keyboard.
    """
    messages = list_visible(chat)[-last:]
    title, members = (chat.title, f"{len(chat.members) - 1} members, 1 bot")
    if chat.kind == "private":
        title, members = "Codemojex", "bot"
    aside = f"<aside>{html.escape(toast)}</aside>" if toast else ""
    height = 640 if has_keyboard or is_small else 200
    page = await browser.new_page(
        viewport={"width": width, "height": height}, device_scale_factor=2
    )
    footer = f"<footer>{_KEYBOARD}</footer>" if has_keyboard else ""
    if is_small:
        footer = "<footer class=closed></footer>"
    await page.set_content(
        f"<!doctype html><meta charset=utf-8><style>{STYLE}</style><body class=chat>"
        f"<header>{html.escape(title)}<small>{members}</small></header>{aside}"
        f"<main>{''.join(draw(message, viewer) for message in messages)}</main>{footer}"
    )
    path = SCREENS / f"{name}.png" if name else None
    picture = await page.screenshot(path=path, full_page=not footer)
    await page.close()
    return picture


def make_guesses(round_: Round) -> list[tuple[str, ...]]:
    """Six guesses for five places. The first scores 0, and the last brings marks for the third."""
    absent = [code for code in round_.keyboard if code not in round_.secret]
    emoji = round_.theme.emoji_of([*round_.secret, *absent])
    by_letter = dict(zip("abcdefghijkl", emoji, strict=True))
    rows = ("fghij", "kadlb", "acbke", "lcbke", "kcbae", "adlke")
    return [tuple(map(by_letter.__getitem__, row)) for row in rows]


async def guess_by_taps(chat: Chat, player: User, guess: Sequence[str], renderer: Renderer) -> None:
    """Guess, and wait until the board shows it."""
    label = renderer.text("button_guess")
    board = [message for message in chat.messages.values() if label in message.labels][-1]
    for pressed in (*guess, label):
        press = await chat.press(player, board, pressed)
        await press.answer

    def is_shown() -> bool:
        return player.first_name in board.text.split("\n")[-1]

    await wait_until(is_shown, "the board shows the guess")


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
        toast = await tap(group, mira, *secret[:3])
        await take(browser, "chat-board", group, ben, toast=toast, last=1)
        await tap(group, mira, *secret[3:], "Guess")
        await group.wait_for("cracked it")
        await take(browser, "chat-reveal-keyboard", group, ben, width=360, has_keyboard=True)
        await photograph_group_daily(browser, bot, group, telegram.private(mira), mira)
        await photograph_round(browser, bot, telegram, "en")
        await photograph_round(browser, bot, telegram, "ar")
        await photograph_settings(browser, bot, telegram)
        stop.set()
        await running


async def photograph_round(
    browser: Browser, bot: Settings, telegram: FakeTelegram, language: str
) -> None:
    """Take screenshots of a whole round on a small phone, and put them side by side."""
    renderer = Renderer(language)
    players = [telegram.user(name, language_code=language) for name in _PLAYERS[language]]
    viewer = players[0]
    group = telegram.supergroup("Codemojex", *players)
    await group.set_status(telegram.bot, "member")
    welcome = await group.wait_for(renderer.text("welcome"))
    group.delete(welcome)
    await group.send(viewer, "/newgame normal fruits")
    board = await group.wait_for(renderer.text("board_empty"))
    round_ = await read_round(bot, group)
    one, two, three, four, five = round_.theme.emoji_of(round_.secret)
    shoot = partial(take, browser, None, group, viewer, width=360, is_small=True)
    pictures = [await shoot()]
    guesses = [*make_guesses(round_), (one, two, four, three, five)]
    for number, (player, guess) in enumerate(zip(cycle(players), guesses), start=1):
        await guess_by_taps(group, player, guess, renderer)
        if number in {2, 6, 7}:
            pictures.append(await shoot())
    press = await group.press(viewer, board, renderer.text("button_rules"))
    pictures.insert(3, await shoot(toast=await press.answer))
    await group.send(viewer, f"{one}{two}{three}{four}{five}")
    await group.wait_for(renderer.text("secret_was", code=""))
    pictures.append(await shoot())
    await join_pictures(browser, f"chat-round-{language}", pictures)


async def join_pictures(browser: Browser, name: str, pictures: Sequence[bytes]) -> None:
    page = await browser.new_page(viewport={"width": 1_128, "height": 640})
    images = [
        f'<img width=360 src="data:image/png;base64,{b64encode(picture).decode()}">'
        for picture in pictures
    ]
    style = "display: flex; flex-wrap: wrap; gap: 12px; margin: 12px; background: #555"
    await page.set_content(f'<!doctype html><body style="{style}">{"".join(images)}')
    await page.screenshot(path=SCREENS / f"{name}.png", full_page=True)
    await page.close()


async def photograph_group_daily(
    browser: Browser, bot: Settings, group: Chat, private: Chat, player: User
) -> None:
    """Solve the daily from a group, and take a screenshot of what the group sees."""
    await group.send(player, "/today")
    invitation = await group.wait_for("a new code every day")
    press = await group.press(player, invitation, "Today's code")
    await press.answer
    await photograph_daily(browser, bot, private, player)
    await group.send(player, "/today")
    await group.wait_for("The first to crack it")
    await take(browser, "daily-group", group, player, last=2, width=360)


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
    await take(browser, "settings", forum, lina, last=2, width=360, is_small=True)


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
        await private.wait_for(renderer.text("daily_progress", number=number, total=6))
    await take(browser, "daily-board", private, player, last=1, width=360)
    await private.send(player, "".join(daily.theme.emoji_of(daily.secret)))
    await private.wait_for(renderer.text("daily_record", played=1, solved=1))


if __name__ == "__main__":
    fill_screens(photograph)
