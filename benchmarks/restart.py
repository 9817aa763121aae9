"""Measures how quiet rooms recover from a restart of ten seconds, during a flood that continues."""

import asyncio
import time
from collections.abc import Iterator
from itertools import cycle
from typing import Final

import uvloop

from benchmarks.comparison.bots import Bot, RunningBot, list_versions, run_bot
from benchmarks.crowd import offer
from benchmarks.figure import Figure
from benchmarks.latency import select_since, wait_for_replies

_FLOODS: Final = ((600, 100), (600, 30), (2_500, 10))
"""Guesses per second, and the round trip in ms. Polling fetches at most 100 per round trip."""
_FLOODERS: Final = 300
_QUIET_RATE: Final = 10
_DOWNTIME_S: Final = 10
_RECOVERED_S: Final = 1
"""Quiet rooms have recovered once no later guess waits longer than this for its reply."""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    floods = [(100, 30)] if is_quick else _FLOODS
    for rate, round_trip_ms in floods:
        for bot in list_versions():
            print(f"\n{bot.name}, {rate:,} guesses/s, {round_trip_ms} ms round trip:", flush=True)
            yield from uvloop.run(_run(bot, rate, round_trip_ms, is_quick=is_quick))


async def _run(bot: Bot, rate: int, round_trip_ms: int, *, is_quick: bool) -> list[Figure]:
    async with run_bot(bot) as running:
        running.telegram.round_trip_ms = round_trip_ms
        downtime_s = 1 if is_quick else _DOWNTIME_S
        return await _play(running, rate, downtime_s)


async def _play(bot: RunningBot, rate: int, downtime_s: int) -> list[Figure]:
    flooded, *quiet = await bot.open_groups(101)
    flooded.chat.on_text = lambda _: None
    flooders = cycle([bot.telegram.user("Flooder") for _ in range(_FLOODERS)])
    wrong = (await flooded.type_guess(next(flooders))).expected
    turns = cycle(quiet)
    duration_s = 5 * downtime_s
    began_s = time.monotonic()
    bot.kill()
    asyncio.get_running_loop().call_later(downtime_s, bot.restart)
    await asyncio.gather(
        offer(lambda: flooded.chat.send(next(flooders), wrong), rate, duration_s),
        offer(lambda: next(turns).type_guess(), _QUIET_RATE, duration_s),
    )
    guesses = select_since(began_s, (group.guesses for group in quiet))
    await bot.watch(wait_for_replies(guesses))
    last_slow_s = max(guess.sent_s for guess in guesses if guess.latency_s > _RECOVERED_S)
    unit = "s" if last_slow_s < began_s + duration_s - _RECOVERED_S else "s or more"
    lost = len(guesses) - bot.count_stored_guesses_of("Owner")
    flood_share = bot.count_stored_guesses_of("Flooder") / (rate * duration_s + 1)
    return [
        Figure("quiet rooms: lost guesses", lost, ""),
        Figure("quiet rooms: recovery after the restart", last_slow_s - began_s - downtime_s, unit),
        Figure("flooding room: scored guesses", 100 * flood_share, "%"),
    ]
