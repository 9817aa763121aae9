"""How fast typing groups are answered, beside a plain bot. Used by docs/scaling.md.

All bots poll, and each call to Telegram takes 100 ms. With ``CODEMOJEX_BASELINE``, that checkout's
rate is measured too.
"""

import asyncio
import gc
import sys
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from itertools import chain, cycle
from statistics import quantiles
from typing import Final

import uvloop

from benchmarks.crowd import offer
from benchmarks.figure import Figure, compare
from benchmarks.processes import RunBot, list_pythons, run_plain_bot, run_up
from benchmarks.typing_group import INTERVAL_S, TypingGroup
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram

_ROUND_TRIP_MS: Final = 100
_MAX_WAIT_S: Final = 1
_WARM_UP_S: Final = 3
_GROUPS: Final = 600
_GUESSES: Final = 4
_QUIET_GROUPS: Final = 100
_FLOOD_RATE: Final = 300
_PLAIN: Final = "the plain bot"


def measure(*, is_quick: bool) -> Iterator[Figure]:
    yield from _compare_rates(run_count=1 if is_quick else 3)
    up = partial(run_up, sys.executable, "SQLite")
    ours, plain = [uvloop.run(_measure_flood(bot)) * 1_000 for bot in (up, run_plain_bot)]
    what = f"quiet p95 beside one room's {_FLOOD_RATE} guesses a second"
    yield compare(what, "ms", [ours], _PLAIN, [plain])
    growth = 2 if is_quick else 1.25
    ours, plain = [uvloop.run(_find_limit(bot, growth)) for bot in (up, run_plain_bot)]
    yield compare("groups answered within a second", "", [ours], _PLAIN, [plain])


def _compare_rates(run_count: int) -> Iterator[Figure]:
    for database, aim in (("SQLite", "1.5x 0.5.0"), ("PostgreSQL", "1.3x 0.5.0")):
        bots: list[RunBot] = [partial(run_up, it, database) for it in list_pythons()]
        bots.append(run_plain_bot)
        rates: dict[RunBot, list[float]] = {bot: [] for bot in bots}
        for bot in bots * run_count:
            rates[bot].append(uvloop.run(_measure_rate(bot)))
        ours, *baselines, plain = rates.values()
        what = f"`up` on {database}: answers"
        yield compare(what, "/s", ours, _PLAIN, plain)
        for baseline in baselines:
            yield compare(what, "/s", ours, "the baseline", baseline, aim=aim)


@asynccontextmanager
async def _open_telegram(run_bot: RunBot) -> AsyncIterator[tuple[FakeTelegram, Database | None]]:
    """The fake has no rate limits, because the plain bot obeys none.

    Our database tells the groups which guess to avoid: after a win, no guess gets a score.
    """
    async with FakeTelegram(is_unlimited=True) as telegram, run_bot(telegram) as installation:
        telegram.round_trip_ms = _ROUND_TRIP_MS
        if installation is None:  # the plain bot never ends a round
            yield telegram, None
            return
        database = Database(installation.database_url)
        yield telegram, database
        await database.close()


async def _measure_rate(run_bot: RunBot) -> float:
    """Return the answers a second, if each group guesses again as soon as it has its answer."""

    async def play(group: TypingGroup) -> None:
        for _ in range(_GUESSES):
            guess = await group.type_guess(group.chat.owner)
            await guess.answered.wait()

    async with _open_telegram(run_bot) as (telegram, database):
        groups = await _open_groups(telegram, database, _GROUPS)
        started_s = time.monotonic()
        await asyncio.wait_for(asyncio.gather(*map(play, groups)), 120)
        return _GROUPS * _GUESSES / (time.monotonic() - started_s)


async def _measure_flood(run_bot: RunBot) -> float:
    """Return the quiet groups' p95 in seconds."""
    async with _open_telegram(run_bot) as (telegram, database):
        flooded, *quiet = await _open_groups(telegram, database, 1 + _QUIET_GROUPS)
        players = cycle([telegram.user("Flooder") for _ in range(_FLOOD_RATE)])

        async def flood() -> None:
            await flooded.type_guess(next(players))

        flooding = offer(flood, _FLOOD_RATE, _WARM_UP_S + INTERVAL_S + _MAX_WAIT_S)
        p95_s, _ = await asyncio.gather(_measure_p95_s(quiet), flooding)
        return p95_s


async def _find_limit(run_bot: RunBot, growth: float) -> float:
    """Add groups that guess every ten seconds, until their p95 is over a second."""
    groups: list[TypingGroup] = []
    async with _open_telegram(run_bot) as (telegram, database):
        count = _GROUPS
        while True:
            answered_count = len(groups)
            groups += await _open_groups(telegram, database, count - answered_count)
            if await _measure_p95_s(groups) > _MAX_WAIT_S:
                return answered_count
            count = round(count * growth)


async def _open_groups(
    telegram: FakeTelegram, database: Database | None, count: int
) -> list[TypingGroup]:
    groups = [TypingGroup(telegram, database) for _ in range(count)]
    await asyncio.gather(*(group.open_round() for group in groups))
    gc.freeze()  # the fake keeps every message, and collecting would stall the schedule
    await asyncio.sleep(_WARM_UP_S)  # the first boards no longer count against a chat's burst
    return groups


async def _measure_p95_s(groups: Sequence[TypingGroup]) -> float:
    """Measure one guess of each group, while the groups keep typing."""
    playing = [asyncio.create_task(group.type_steadily()) for group in groups]
    await asyncio.sleep(_WARM_UP_S)
    start_s = time.monotonic()
    end_s = start_s + INTERVAL_S
    await asyncio.sleep(INTERVAL_S + _MAX_WAIT_S)
    for task in playing:
        task.cancel()
    guesses = list(chain.from_iterable(group.guesses for group in groups))
    waits_s = [guess.wait_s for guess in guesses if start_s <= guess.typed_s < end_s]
    return quantiles(waits_s, n=100)[94]
