"""Prepares the rounds, guesses and dailies that the Mini App shows in a test."""

import random
from collections.abc import Sequence

from playwright.async_api import Browser, Page

from engine.game.days import day_of
from engine.game.model import Account
from engine.game.request_id import RequestId
from engine.game.rules import DAILY, count_points, draw
from engine.game.themes import THEMES
from engine.ids import JobId
from engine.service.core.context import Services
from engine.store import guesses, players
from engine.store.daily import DailyResult, add_code, add_result
from testbed.browser import MiniAppPlayer
from testbed.room import ANA, BEN, Room
from testbed.servers.proxy import Proxy
from testbed.waiting import wait_until
from tests.support.browser import NARROW_PHONE


async def open_through(network: Proxy, browser: Browser, start: str = "") -> MiniAppPlayer:
    """Open the Mini App through a proxy, with the start parameter of a link."""
    address = f"http://127.0.0.1:{network.port}/?tgWebAppStartParam={start}"
    return await MiniAppPlayer.open(browser, address, **NARROW_PHONE)


async def submit(player: MiniAppPlayer, *buttons: int) -> None:
    """Enter and submit a guess, without waiting for its score."""
    await player.tap(*buttons)
    await player.page.locator("#guess").tap()


async def secret_buttons(room: Room) -> list[int]:
    """Return the round's secret code as button indexes."""
    round_ = await room.round()
    return [round_.keyboard.index(emoji_id) for emoji_id in round_.secret]


async def secret_emoji(room: Room) -> list[str]:
    round_ = await room.round()
    return list(round_.theme.emoji_of(round_.secret))


async def post_buttons(room: Room, buttons: Sequence[int], account: Account = BEN) -> None:
    """Type a guess in the chat, given as button indexes, and wait until it is scored.

    This waits for all guesses of the room. Players take turns, so a later guess could otherwise be
    scored first, and an earlier one could be mistaken for this one.
    """
    round_ = await room.round()

    async def is_scored() -> bool:
        depth = await room.services.guesses.of(round_.room_id).inspector.depth(round_.room_id)
        return depth.total == 0

    emoji_ids = [round_.keyboard[button] for button in buttons]
    await room.post("".join(round_.theme.emoji_of(emoji_ids)), account)
    await wait_until(is_scored, "the guess is scored")


async def win_rounds(room: Room, *winners: Account) -> None:
    """Let each player win a round, starting with the open round if there is one."""
    for winner in winners:
        if await room.is_over():
            await room.post("/newgame")
        await post_buttons(room, await secret_buttons(room), winner)


async def earn_marks(room: Room) -> list[int]:
    """Guess as Ben until a guess is marked. Return it: one correct, one misplaced, rest absent."""
    round_ = await room.round()
    secret = await secret_buttons(room)
    others = [button for button in range(round_.size.emoji) if button not in secret]
    absent = others[: len(secret) - 2]
    best = [secret[0], secret[2], *absent]
    for guess in (
        best,
        [secret[2], secret[0], *absent],
        [secret[3], secret[0], *absent],
        [secret[3], secret[2], *absent],
    ):
        await post_buttons(room, guess)
    return best


async def link_to_telegram(page: Page) -> None:
    """Give the Mini App the bot's link, without which it offers no *Share* button."""
    await page.evaluate("""async () => {
        const { session } = await import(document.querySelector("[href$='room.js']").href);
        session.link = "https://t.me/codemojex_bot?startapp=room";
    }""")


async def add_many_guesses(room: Room) -> None:
    """Add 600 guesses by Ben, which is more than the Mini App receives."""
    round_ = await room.round()
    async with room.services.database.transaction() as sql:
        ben_id = await players.save(sql, BEN, room.services.ids.mint)
        emoji_ids = round_.secret[::-1]
        points = count_points(round_.secret, emoji_ids)
        records = [
            guesses.GuessRecord(
                JobId(f"JOB{n:011}"),
                round_.id,
                ben_id,
                emoji_ids,
                points,
                n,
                is_counted=True,
                request_id=RequestId(f"x{n}"),
            )
            for n in range(600)
        ]
        await guesses.add(sql, records)


async def add_past_dailies(services: Services, *guess_counts: int) -> None:
    """Record Ana's recent dailies from their guess counts. 0 means not played."""
    today = day_of(services.clock.calendar_ms())
    async with services.database.transaction() as sql:
        ana_id = await players.save(sql, ANA, services.ids.mint)
        for days_ago, count in enumerate(reversed(guess_counts), start=1):
            theme = THEMES["fruits"]
            day = today - days_ago
            await add_code(sql, day, draw(theme, DAILY, random.Random(day)))
            if count:
                await add_result(
                    sql, DailyResult(ana_id, day, is_solved=True, guess_count=count), 0
                )
