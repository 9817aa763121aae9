"""Measures whether updating daily results cards delays guesses, with rate limits enabled."""

import asyncio
import sys
import time
from collections.abc import Iterator
from itertools import cycle, islice
from statistics import quantiles
from typing import Final

import uvloop
from pydantic import SecretStr

from benchmarks.figure import Figure, compare
from benchmarks.processes import run_up
from bot.settings import Settings, load_settings
from engine.store import daily, players, rooms
from testbed.daily import press_today, solve, solve_from_card
from testbed.fake_telegram import Chat, FakeTelegram, Message
from testbed.fake_telegram.chats import unix_ms
from testbed.rounds import open_database, start_round
from testbed.waiting import wait_until

_SOLVERS: Final = 20
_MANY_GROUPS: Final = 200
_GUESS_GAP_S: Final = 5
"""The interval between guesses in a group. A shorter one would hit the per-chat rate limit."""
_CARD_TIMEOUT_MS: Final = 90_000
"""Card updates are postponed during a busy round, and for up to a minute afterwards."""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    for database in ["SQLite"] if is_quick else ["SQLite", "PostgreSQL"]:
        yield from uvloop.run(_play(database))


async def _play(database: str) -> list[Figure]:
    async with FakeTelegram() as telegram, run_up(sys.executable, database, telegram) as running:
        bot = load_settings().model_copy(update={"database_url": SecretStr(running.database_url)})
        own_s = await _time_own_guesses(bot, telegram)
        calm_s, busy_s = await _time_other_chats(bot, telegram)
        telegram.assert_clean()
    other_chats = f"{database}: p95 latency in other chats while {_MANY_GROUPS} cards are updated"
    return [
        Figure(f"{database}: max latency while {_SOLVERS} members solve the puzzle", own_s, "s"),
        compare(other_chats, "s", [busy_s], "without card updates", [calm_s]),
    ]


async def _time_own_guesses(bot: Settings, telegram: FakeTelegram) -> float:
    """Return the maximum reply latency while a member solves the puzzle every three seconds."""
    members = [telegram.user(f"Member {number}") for number in range(_SOLVERS)]
    group = telegram.supergroup("Busy", *members)
    card = await _ask_for_card(group)
    _, wrong = await start_round(bot, group, group.owner)
    await asyncio.sleep(_GUESS_GAP_S)
    guessing = asyncio.create_task(_time_guesses([(group, wrong)], count=15))
    for member in members:
        await asyncio.gather(solve_from_card(bot, card, member, wrong_guesses=0), asyncio.sleep(3))
    waits_s = await guessing
    await group.wait_for(f"{_SOLVERS} of you", timeout_ms=_CARD_TIMEOUT_MS)
    return max(waits_s)


async def _time_other_chats(bot: Settings, telegram: FakeTelegram) -> tuple[float, float]:
    """Return the p95 latency at 5 guesses/s, before and while many cards are updated."""
    solver = telegram.user("Everywhere")
    groups = [telegram.supergroup("Club", solver) for _ in range(_MANY_GROUPS)]
    cards = await asyncio.gather(*map(_ask_for_card, groups))
    await press_today(cards[0], solver)
    await _join_all(bot, groups)
    others = [telegram.supergroup("Other", telegram.user("Ben")) for _ in range(5 * _GUESS_GAP_S)]
    guesses = [(other, (await start_round(bot, other, other.owner))[1]) for other in others]
    await asyncio.sleep(_GUESS_GAP_S)
    calm_s = await _time_guesses(guesses, count=75)
    await solve(bot, telegram, solver, wrong_guesses=0)
    busy_s = await _time_guesses(guesses, count=75)
    await wait_until(lambda: all(card.edited_ms for card in cards), "all cards are edited")
    return quantiles(calm_s, n=20)[-1], quantiles(busy_s, n=20)[-1]


async def _ask_for_card(group: Chat) -> Message:
    await group.send(group.owner, "/today")
    return await group.wait_for("counts here")


async def _join_all(bot: Settings, groups: list[Chat]) -> None:
    """Insert the memberships directly, because an account can join only ten groups a minute."""
    async with open_database(bot) as database, database.transaction() as sql:
        player_id = await players.find(sql, groups[0].owner.id)
        assert player_id is not None
        for room in (await rooms.find_rooms(sql, [(group.id, 0) for group in groups])).values():
            await daily.save_member(sql, room, player_id, unix_ms())


async def _time_guesses(guesses: list[tuple[Chat, str]], count: int) -> list[float]:
    """Type wrong guesses at a steady rate, and return their reply latencies in seconds."""
    timings = []
    for group, guess in islice(cycle(guesses), count):
        timings.append(asyncio.create_task(_time_guess(group, guess)))
        await asyncio.sleep(_GUESS_GAP_S / len(guesses))
    return await asyncio.gather(*timings)


async def _time_guess(group: Chat, guess: str) -> float:
    typist = group.telegram.user(f"T{len(group.messages)}T")
    began_at = time.perf_counter()
    await group.send(typist, guess)
    await group.wait_for(typist.first_name)
    return time.perf_counter() - began_at
