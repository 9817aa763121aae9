"""Plays one game night of twelve members in real time, with Telegram's rate limits.

``python -m tests.bot.telegram.evening DIRECTORY [MINUTES]`` saves what a member sees on a small
phone at each result, and prints the evening.
"""

import asyncio
import random
import sys
import time
from pathlib import Path
from typing import Final

from playwright.async_api import Page
from pydantic import SecretStr

from bot.composition.process import serve_telegram
from bot.settings import Settings
from demo.casual_player import CasualPlayer
from demo.chat import list_visible
from engine.game.clues import mark_last
from testbed.browser import open_browser
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import find_round_id, live_boards, read_round
from tests.bot.telegram.phone import SMALL, show_chat
from tests.support.browser import fill_screens

_NAMES: Final = "Ana Ben Mira Theo Kai Lina Omar Sam Noor Ivan Putri João"
_THINKING_S: Final = 90
"""The mean time between two guesses of one member."""
_LATE_S: Final = 600
"""The last member comes this late."""


async def play(bot: Settings, group: Chat, player: User, delay_s: float) -> None:
    rng = random.Random(player.first_name)
    await asyncio.sleep(delay_s)
    while True:
        await asyncio.sleep(rng.expovariate(1 / _THINKING_S))
        if not any(map(find_round_id, live_boards(group))):
            results = [each for each in list_visible(group) if "▶ Next round" in each.labels]
            if results and rng.random() < 0.3:
                await group.press(player, results[-1], "▶ Next round")
            continue
        round_ = await read_round(bot, group)
        if round_.ended_ms is not None:  # its board is about to be deleted
            continue
        marks = mark_last(round_.clues, round_.secret)
        thinker = CasualPlayer(round_.keyboard, round_.size.places, round_.clues, marks, rng)
        guess = thinker.choose_guess([round_.clues.best]) or round_.secret
        await group.send(player, "".join(round_.theme.emoji_of(guess)))


async def watch(page: Page, group: Chat, directory: Path) -> None:
    """Print and photograph each message that is no ordinary board, until the night is over."""
    seen_ids = set(group.messages)
    while True:
        await asyncio.sleep(0.5)
        for message in list_visible(group):
            is_news = not find_round_id(message) or not message.is_silent
            if message.id in seen_ids or message.sender != group.telegram.bot or not is_news:
                continue
            seen_ids.add(message.id)
            sound = "silent" if message.is_silent else "rings"
            print(f"\n[{time.strftime('%M:%S')}, {sound}] {message.text}", flush=True)
            await show_chat(page, list_visible(group)[-10:], group.owner, SMALL)
            await page.screenshot(path=directory / f"{message.id:04}.png")
            if "Game night is over" in message.text:
                return


async def play_evening(settings: Settings, redis_url: str, stop: asyncio.Event) -> None:
    async with FakeTelegram() as telegram, open_browser() as browser:
        changes = {
            "telegram_token": SecretStr(telegram.token),
            "telegram_api": telegram.url,
            "database_url": SecretStr(f"sqlite:///{settings.data_dir}/evening.sqlite"),
        }
        bot = settings.model_copy(update=changes)
        serving = serve_telegram(bot, redis_url, stop, is_bot=True, is_worker=True)
        running = asyncio.create_task(serving)
        *punctual, latecomer = players = [telegram.user(name) for name in _NAMES.split()]
        group = telegram.supergroup("Friday Friends", *players)
        await group.set_status(telegram.bot, "member")
        await group.wait_for("Welcome")
        watching = asyncio.create_task(watch(await browser.new_page(), group, Path(sys.argv[1])))
        await group.send(group.owner, " ".join(["/gamenight", *sys.argv[2:]]))
        await group.wait_for("Who wins the most")
        async with asyncio.TaskGroup() as tasks:
            playing = [tasks.create_task(play(bot, group, each, 0)) for each in punctual]
            playing.append(tasks.create_task(play(bot, group, latecomer, _LATE_S)))
            await watching
            for task in playing:
                task.cancel()
        guesses = sum(each.sender != telegram.bot for each in group.messages.values())
        print(f"\nMembers sent {guesses} messages. Bot API calls by status: {dict(telegram.calls)}")
        stop.set()
        await running


if __name__ == "__main__":
    Path(sys.argv[1]).mkdir(exist_ok=True)
    fill_screens(play_evening)
