"""How many typing groups get their answers within a second. Used by docs/scaling.md.

Each group types a guess every ten seconds, and each call to Telegram takes 100 ms. Groups are added
until more than 5 % of the guesses wait longer than a second. All bots poll.
"""

from __future__ import annotations

import asyncio
import gc
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from statistics import quantiles
from typing import Final

import uvloop

from benchmarks.figure import Figure, compare
from benchmarks.processes import open_installation, run_plain_bot
from benchmarks.typing_group import INTERVAL_S, TypingGroup
from testbed.fake_telegram import FakeTelegram

_ROUND_TRIP_MS: Final = 100
_MAX_WAIT_S: Final = 1
_WARM_UP_S: Final = 3
_FIRST_GROUPS: Final = 500
_PLAIN: Final = "the plain bot"
_SETUPS: Final = {
    "up": ("SQLite", ["up"]),
    "a bot and a worker": ("PostgreSQL", ["bot", "worker"]),
    "a bot and two workers": ("PostgreSQL", ["bot", "worker", "worker 2"]),
}

RunBot = Callable[[FakeTelegram], AbstractAsyncContextManager[None]]


@dataclass(frozen=True, slots=True)
class _Limit:
    """The most ``groups`` that were answered in time, and the best rate of any number of groups."""

    groups: int
    answers_per_s: float


@dataclass(frozen=True, slots=True)
class _Step:
    p95_s: float
    answers_per_s: float


def measure(*, is_quick: bool) -> Iterator[Figure]:
    growth = 2 if is_quick else 1.25
    plain = uvloop.run(_find_limit(_run_plain_bot, growth))
    for title, (database, names) in _SETUPS.items():
        ours = uvloop.run(_find_limit(partial(_run_processes, database, names), growth))
        what = f"{title}: groups answered within a second"
        yield compare(what, "", [ours.groups], _PLAIN, [plain.groups])
        what = f"{title}: best rate of answers"
        yield compare(what, "/s", [ours.answers_per_s], _PLAIN, [plain.answers_per_s])


@asynccontextmanager
async def _run_plain_bot(telegram: FakeTelegram) -> AsyncIterator[None]:
    with tempfile.TemporaryDirectory(prefix="codemojex-bench-") as home:
        async with run_plain_bot(telegram, Path(home)):
            yield


@asynccontextmanager
async def _run_processes(
    database: str, names: Sequence[str], telegram: FakeTelegram
) -> AsyncIterator[None]:
    with open_installation(database) as installation:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
        for name in names:
            await installation.start(name)
        yield
        for name in names:
            installation.kill(name)  # a shutdown would first send the answers that wait


async def _find_limit(run_bot: RunBot, growth: float) -> _Limit:
    groups: list[TypingGroup] = []
    rates = []
    async with FakeTelegram() as telegram, run_bot(telegram):
        telegram.round_trip_ms = _ROUND_TRIP_MS
        count = _FIRST_GROUPS
        while True:
            answered_count = len(groups)
            groups += await _open_groups(telegram, count - answered_count)
            step = await _play(groups)
            rates.append(step.answers_per_s)
            if step.p95_s > _MAX_WAIT_S:
                return _Limit(answered_count, max(rates))
            count = round(count * growth)


async def _open_groups(telegram: FakeTelegram, count: int) -> list[TypingGroup]:
    groups = [TypingGroup(telegram) for _ in range(count)]
    await asyncio.gather(*(group.open_round() for group in groups))
    gc.freeze()  # the fake keeps every message, and collecting would stall the schedule
    return groups


async def _play(groups: Sequence[TypingGroup]) -> _Step:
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
    answers = [guess for guess in guesses if start_s <= (guess.answered_s or 0) < end_s]
    return _Step(quantiles(waits_s, n=100)[94], len(answers) / INTERVAL_S)
