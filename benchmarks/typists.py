"""Measures reply latency in busy groups, where the per-chat rate limit is the bottleneck.

Each player guesses 5 to 19 seconds after seeing their last score. If ``CODEMOJEX_BASELINE`` is set,
the benchmark is repeated with that checkout.
"""

import asyncio
import random
from collections.abc import Iterator
from dataclasses import dataclass
from statistics import fmean
from typing import Final

import uvloop

from benchmarks.figure import Figure, compare_with_baseline
from benchmarks.players import Group
from benchmarks.processes import list_pythons, run_strictly
from testbed.fake_telegram import User

_THINKING_S: Final = (5, 19)
_GUESSES_PER_ROUND: Final = 12
_GROUPS_PER_KIND: Final = 10


@dataclass(frozen=True, slots=True)
class _Kind:
    typists: int
    has_many_rounds: bool

    @property
    def title(self) -> str:
        rounds = "consecutive rounds" if self.has_many_rounds else "one long round"
        return f"{self.typists} players, {rounds}"


_KINDS: Final = (
    _Kind(3, has_many_rounds=False),
    _Kind(4, has_many_rounds=False),
    _Kind(10, has_many_rounds=False),
    _Kind(4, has_many_rounds=True),
    _Kind(10, has_many_rounds=True),
)


def measure(*, is_quick: bool) -> Iterator[Figure]:
    duration_s = 60 if is_quick else 240
    runs = [uvloop.run(_play(python, duration_s)) for python in list_pythons()]
    for kind in _KINDS:
        means_s = [fmean(waits_s[kind]) for waits_s in runs]
        longest_s = [max(waits_s[kind]) for waits_s in runs]
        yield compare_with_baseline(f"{kind.title}: mean reply latency", "s", means_s)
        yield compare_with_baseline(f"{kind.title}: max reply latency", "s", longest_s)


async def _play(python: str, duration_s: int) -> dict[_Kind, list[float]]:
    """Return the reply latencies in seconds for each kind of group."""
    async with run_strictly(python) as (telegram, database), asyncio.TaskGroup() as tasks:
        groups = {Group(telegram, database): kind for kind in _KINDS * _GROUPS_PER_KIND}
        playing = [tasks.create_task(_play_rounds(*pair)) for pair in groups.items()]
        await asyncio.sleep(duration_s)
        for task in playing:
            task.cancel()
        waits_s: dict[_Kind, list[float]] = {kind: [] for kind in _KINDS}
        for group, kind in groups.items():
            waits_s[kind] += [guess.latency_s for guess in group.guesses]
    return waits_s


async def _play_rounds(group: Group, kind: _Kind) -> None:
    """Play rounds back to back until cancelled."""
    players = [group.chat.telegram.user(f"Player {number}") for number in range(kind.typists)]
    while True:
        await group.open_round()
        round_ = _Round(group, kind)
        async with asyncio.TaskGroup() as tasks:
            guessing = [tasks.create_task(round_.guess_again_and_again(it)) for it in players]
            await asyncio.wait(guessing, return_when=asyncio.FIRST_COMPLETED)
            for task in guessing:
                task.cancel()


class _Round:
    def __init__(self, group: Group, kind: _Kind) -> None:
        self._group = group
        self._kind = kind
        self._guess_count = 0
        self._is_won = False

    async def guess_again_and_again(self, player: User) -> None:
        """Keep guessing until this player wins and receives the round-over message."""
        while True:
            await asyncio.sleep(random.uniform(*_THINKING_S))
            if self._is_won:
                continue
            self._guess_count += 1
            is_right = self._kind.has_many_rounds and self._guess_count == _GUESSES_PER_ROUND
            self._is_won = is_right
            guess = await self._group.type_guess(player, is_right=is_right)
            await guess.replied.wait()
            if is_right:
                return
