"""Renders chats with the bot's real messages into ``docs/screens``: ``make screens``."""

from __future__ import annotations

import asyncio
import html
import random
import re
from pathlib import Path
from typing import Final

from playwright.async_api import Browser
from pydantic import SecretStr

from bot.cli.serve import serve_telegram
from bot.settings import Settings
from bot.texts.render import Renderer
from engine.game.themes import THEMES
from tests.bot.telegram.guessing import (
    choose,
    find_time_label,
    open_menu,
    read_round,
    start_round,
    tap,
)
from tests.support.browser import SCREENS, fill_screens, open_browser
from tests.support.fake_telegram import Chat, FakeTelegram, Message, User
from tests.support.room import make_daily_guesses
from tests.support.waiting import wait_until

STYLE: Final = Path(__file__).with_suffix(".css").read_text(encoding="utf-8")
_KEYBOARD: Final = " ".join((*THEMES["fruits"].emoji, *THEMES["animals"].emoji))
_SETTINGS_ZONES: Final = {"en": "Europe/Berlin", "ru": "Europe/Moscow", "ar": "Africa/Cairo"}
_TIME: Final = re.compile(r"<tg-time[^>]*>(.*?)</tg-time>")


def draw(message: Message, viewer: User) -> str:
    """A message with its buttons, as a client shows them."""
    content = _TIME.sub(r"\1", message.html) or html.escape(message.text)
    if message.reply_to:
        content = f"<cite>{html.escape(message.reply_to.text)}</cite>{content}"
    if message.sender and message.sender is not viewer:
        content = f"<h6>{html.escape(message.sender.first_name)}</h6>{content}"
    rows = [
        "".join(
            f'<a class="{button.get("style", "")}">{html.escape(button["text"])}</a>'
            for button in row
        )
        for row in message.keyboard
    ]
    kind = "mine" if message.sender is viewer else "buttons" if rows else ""
    buttons = "".join(f"<nav>{row}</nav>" for row in rows)
    return f'<section class="{kind}"><article>{content}</article>{buttons}</section>'


async def take(
    browser: Browser,
    name: str,
    chat: Chat,
    viewer: User,
    *,
    toast: str = "",
    last: int = 100,
    width: int = 390,
    has_keyboard: bool = False,
    is_small: bool = False,
) -> None:
    """Draw a chat's last messages, and a toast above them.

    ``has_keyboard``: draw them as a small phone shows them while its emoji keyboard is open.
    ``is_small``: draw them at that phone's height, without a keyboard.
    """
    messages = [
        message for message in chat.messages.values() if message.text and not message.is_deleted
    ][-last:]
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
        f"<!doctype html><meta charset=utf-8><style>{STYLE}</style>"
        f"<header>{html.escape(title)}<small>{members}</small></header>{aside}"
        f"<main>{''.join(draw(message, viewer) for message in messages)}</main>{footer}"
    )
    await page.screenshot(path=SCREENS / f"{name}.png", full_page=not footer)
    await page.close()


async def photograph(settings: Settings, redis_url: str, stop: asyncio.Event) -> None:
    """Take screenshots of play in a group and in a private chat."""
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
        await take(browser, "chat-opening", group, ben)
        round_, rng = await read_round(bot, group), random.Random(5)
        secret = round_.theme.emoji_of(round_.secret)
        keyboard = round_.theme.emoji_of(round_.keyboard)
        for number, player in enumerate((theo, mira, ben, ana, ben, mira, ana)):
            guess = list(secret)
            for _ in range(max(1, 6 - number)):
                guess[rng.randrange(5)] = rng.choice(
                    [emoji for emoji in keyboard if emoji not in guess]
                )
            await tap(group, player, *guess, "Guess")
        await group.wait_for("7 guesses")
        typed = [secret[0], secret[2], secret[1], *secret[3:]]
        await group.send(ben, "".join(typed))
        await group.wait_for("8 guesses")
        toast = await tap(group, mira, *secret[:3])
        await take(browser, "chat-board", group, ben, toast=toast, last=2)
        names = (
            "Noor",
            "Emil",
            "Zoe",
            "Ravi",
            "Lena",
            "Sam",
            "Yuki",
            "Otto",
            "Pia",
            "Max",
            "Ida",
            "Juan",
        )
        people = [telegram.user(name) for name in names]
        for _ in range(4):
            guesses = [rng.sample(keyboard, 5) for _ in people]
            await asyncio.gather(
                *(group.send(one, "".join(it)) for one, it in zip(people, guesses, strict=True))
            )
        await group.wait_for("by 12 players")
        await take(browser, "chat-busy", group, ben, last=3)
        await tap(group, mira, *secret[3:], "Guess")
        await group.wait_for("cracked it")
        await take(browser, "chat-reveal", group, ben, last=1)
        await take(browser, "chat-reveal-keyboard", group, ben, width=360, has_keyboard=True)
        private = telegram.private(ana)
        await private.send(ana, "/start")
        await private.wait_for("Welcome")
        await private.send(ana, "hello?")
        await private.wait_for("/newgame")
        await private.send(ana, "/rules")
        await private.wait_for("The rules")
        await take(browser, "chat-private", private, ana)
        await photograph_group_daily(browser, bot, group, telegram.private(mira), mira)
        await photograph_language(browser, bot, telegram, "ar")
        await photograph_language(browser, bot, telegram, "ru")
        for language in _SETTINGS_ZONES:
            await photograph_settings(browser, bot, telegram, language)
        stop.set()
        await running


async def photograph_language(
    browser: Browser, bot: Settings, telegram: FakeTelegram, language: str
) -> None:
    """Take screenshots of a round in the given language."""
    renderer = Renderer(language)
    lina = telegram.user("Lina", language_code=language)
    group = telegram.supergroup("Codemojex", lina, telegram.user("Omar"))
    await group.set_status(telegram.bot, "member")
    await group.send(lina, "/newgame normal fruits")
    board = await group.wait_for(renderer.text("board_empty"))
    await take(browser, f"chat-{language}-opening", group, lina)
    round_ = await read_round(bot, group)
    secret = round_.theme.emoji_of(round_.secret)
    toast = ""
    for guess in (reversed(secret), (*secret[1:], secret[0])):
        for label in (*guess, renderer.text("button_guess")):
            press = await group.press(lina, board, label)
            toast = await press.answer
    await group.wait_for(renderer.text("guesses", 2))
    await take(browser, f"chat-{language}-board", group, lina, toast=toast, last=1)
    await group.send(lina, "".join(secret))
    await group.wait_for(renderer.text("secret_was", code=""))
    await group.send(lina, "/help")
    await group.wait_for(renderer.text("command_help"))
    await take(browser, f"chat-{language}", group, lina, last=3)
    await photograph_daily(browser, bot, telegram.private(lina), lina, language)


async def photograph_group_daily(
    browser: Browser, bot: Settings, group: Chat, private: Chat, player: User
) -> None:
    """Solve the daily from a group, and take a screenshot of what the group sees."""
    await group.send(player, "/today")
    invitation = await group.wait_for("a new code every day")
    press = await group.press(player, invitation, "Today's code")
    await press.answer
    await photograph_daily(browser, bot, private, player, "en")
    await group.send(player, "/today")
    await group.wait_for("The first to crack it")
    await take(browser, "daily-group", group, player, last=2, width=360)


async def photograph_settings(
    browser: Browser, bot: Settings, telegram: FakeTelegram, language: str
) -> None:
    """Take screenshots of a forum's menu and its paused board, on a small phone."""
    text = Renderer(language).text
    lina = telegram.user("Lina", language_code=language)
    omar = telegram.user("Omar")
    forum = telegram.supergroup("Codemojex", lina, omar, is_forum=True)
    await forum.set_status(telegram.bot, "member")
    await forum.wait_for(text("welcome"))
    await forum.send(lina, "/newgame")
    board = await forum.wait_for(text("board_empty"))
    round_ = await read_round(bot, forum)
    await forum.send(omar, "".join(round_.theme.emoji_of(round_.secret[::-1])))
    await forum.wait_for(text("guesses", 1))
    menu = await open_menu(forum, lina)
    name = f"settings-{language}"
    time_zone = _SETTINGS_ZONES[language]
    await choose(menu, lina, text("button_zone"))
    await choose(menu, lina, find_time_label(menu, time_zone))
    await take(browser, f"{name}-places", forum, lina, last=2, width=360, is_small=True)
    await choose(menu, lina, text("button_back"), text("button_back"))
    await forum.press(lina, menu, data=f"c:zone:{time_zone}")  # it may be on a later page
    await choose(menu, lina, text("button_pause_all"), text("button_pause_hour"))
    await take(browser, name, forum, lina, last=2, width=360, is_small=True)
    await wait_until(lambda: text("button_resume") in board.labels, "the board is paused")
    for message in forum.messages.values():
        message.is_deleted = message is not board
    await take(browser, f"{name}-board", forum, lina, width=360, is_small=True)


async def photograph_daily(
    browser: Browser, bot: Settings, private: Chat, player: User, language: str
) -> None:
    """Take screenshots of a daily's board and result on a small phone."""
    renderer = Renderer(language)
    suffix = "" if language == "en" else f"-{language}"
    await private.send(player, "/today")
    board = await private.wait_for(renderer.text("daily_empty"))
    daily = await read_round(bot, private)
    for number, guess in enumerate(make_daily_guesses(daily), start=1):
        for label in (*guess, renderer.text("button_guess")):
            press = await private.press(player, board, label)
            await press.answer
        await private.wait_for(renderer.text("daily_progress", number=number, total=6))
    await take(browser, f"daily-board{suffix}", private, player, last=1, width=360)
    await private.send(player, "".join(daily.theme.emoji_of(daily.secret)))
    await private.wait_for(renderer.text("daily_record", played=1, solved=1))
    await take(browser, f"daily-solved{suffix}", private, player, last=1, width=360)


if __name__ == "__main__":
    fill_screens(photograph)
