"""Presses a second of ``codemojex up`` and of a plain aiogram bot. Used by docs/scaling.md.

Both poll, while 200 or more groups of four tap guesses on a fixed schedule. A press counts if its
toast shows the emoji that the player has tapped. ``benchmarks/plain_bot.py`` says what the plain
bot leaves out. If ``CODEMOJEX_BASELINE`` names another checkout, it runs as a third bot.
"""

import asyncio
import gc
import itertools
import math
import random
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from statistics import median
from typing import Final

import uvloop

from benchmarks.crowd import PLAYERS_PER_GROUP, PRESSES_PER_GUESS, offer
from benchmarks.figure import Figure, compare
from benchmarks.processes import RunBot, run_plain_bot, run_up
from testbed.fake_telegram import Chat, FakeTelegram, Message
from testbed.installation import find_baseline_python
from testbed.player import open_groups
from testbed.rounds import list_keys, live_boards

_MIN_GROUPS: Final = 200
_MAX_GROUP_RATE: Final = 18
"""Presses a second. A faster group would use up its burst during the flood, and be shed."""
_QUIET_GROUPS: Final = 30
_QUIET_RATE: Final = 5
"""Typed guesses a second. Each quiet group then stays below its own rate limit."""
_KEYS: Final = 12
_PRESS_INTERVAL_S: Final = 0.25
_STEADY_RATE: Final = 250
_CALIBRATION_RATE: Final = 2_000
_OVERLOAD: Final = 1.5
"""The flood offers this many times what the faster bot answers at ``_CALIBRATION_RATE``."""
_WARM_UP_S: Final = 3
_STEADY_S: Final = 12
_FLOOD_S: Final = 6
_OURS: Final = "Codemojex"
_PLAIN: Final = "the plain bot"
_BASELINE: Final = "the baseline"


@dataclass(frozen=True, slots=True)
class _Run:
    """``quiet_ms`` is a typed guess's median wait beside ``_STEADY_RATE`` presses a second."""

    quiet_ms: float
    presses_per_s: float


def measure(*, is_quick: bool) -> Iterator[Figure]:
    ours = partial(run_up, sys.executable, "SQLite")
    bots: dict[str, RunBot] = {_OURS: ours, _PLAIN: run_plain_bot}
    if baseline_python := find_baseline_python():
        bots[_BASELINE] = partial(run_up, baseline_python, "SQLite")
    trials = [uvloop.run(_play(bots[name], _CALIBRATION_RATE)) for name in (_OURS, _PLAIN)]
    flood_rate = _OVERLOAD * max(trial.presses_per_s for trial in trials)
    yield Figure("presses offered in the flood", flood_rate, "/s")
    presses_per_s = defaultdict(list)
    quiet_ms = defaultdict(list)
    for _ in range(1 if is_quick else 3):
        for name, run_bot in bots.items():
            run = uvloop.run(_play(run_bot, flood_rate))
            presses_per_s[name].append(run.presses_per_s)
            quiet_ms[name].append(run.quiet_ms)
    for other in list(bots)[1:]:
        aim = "0.8x" if other == _PLAIN else ""
        what = "presses answered in the flood"
        yield compare(what, "/s", presses_per_s[_OURS], other, presses_per_s[other], aim=aim)
        what = f"a quiet guess beside {_STEADY_RATE} presses a second, p50"
        yield compare(what, "ms", quiet_ms[_OURS], other, quiet_ms[other])


async def _play(run_bot: RunBot, flood_rate: float) -> _Run:
    group_count = max(_MIN_GROUPS, math.ceil(flood_rate / _MAX_GROUP_RATE))
    async with FakeTelegram(is_unlimited=True) as telegram, run_bot(telegram):
        chats = await open_groups(telegram, group_count + _QUIET_GROUPS)
        gc.freeze()  # the fake keeps every message, and collecting would stall the schedule
        tappers = _Tappers(chats[:group_count])
        typists = _Typists(chats[group_count:])
        await tappers.tap(_STEADY_RATE, _WARM_UP_S)
        await asyncio.gather(
            tappers.tap(_STEADY_RATE, _STEADY_S),
            offer(typists.type_guess, _QUIET_RATE, _STEADY_S),
        )
        flooding = asyncio.create_task(tappers.tap(flood_rate, _WARM_UP_S + _FLOOD_S))
        await asyncio.sleep(_WARM_UP_S)
        presses_per_s = await tappers.measure_rate(_FLOOD_S)
        await flooding
    return _Run(median(typists.waits_ms), presses_per_s)


def _draw_guess(board: Message) -> list[str]:
    return random.sample(list_keys(board)[:_KEYS], PRESSES_PER_GUESS - 1)


class _Tappers:
    """Players who take turns to tap a guess, without waiting for toasts."""

    def __init__(self, chats: Sequence[Chat]) -> None:
        boards = [live_boards(chat)[-1] for chat in chats] * PLAYERS_PER_GROUP
        players = [(board.chat.telegram.user("Player"), board) for board in boards]
        self._players = itertools.cycle(players)
        self._answered = 0

    async def tap(self, presses_per_s: float, duration_s: float) -> None:
        await offer(self._tap_guess, presses_per_s / PRESSES_PER_GUESS, duration_s)

    async def measure_rate(self, duration_s: float) -> float:
        """Return how many presses a second get the right toast from now on."""
        before = self._answered
        began_s = time.monotonic()
        await asyncio.sleep(duration_s)
        return (self._answered - before) / (time.monotonic() - began_s)

    async def _tap_guess(self) -> None:
        user, board = next(self._players)
        guess = _draw_guess(board)
        for count, label in enumerate([*guess, "Guess"], 1):
            press = await board.chat.press(user, board, label)
            press.answer.add_done_callback(partial(self._read_toast, "".join(guess[:count])))
            await asyncio.sleep(_PRESS_INTERVAL_S)

    def _read_toast(self, draft: str, toast: asyncio.Future[str]) -> None:
        if draft in toast.result():
            self._answered += 1


class _Typists:
    """The owners of the quiet groups, who take turns to type a guess."""

    def __init__(self, chats: Sequence[Chat]) -> None:
        self._boards = itertools.cycle([live_boards(chat)[-1] for chat in chats])
        self.waits_ms: list[float] = []

    async def type_guess(self) -> None:
        board = next(self._boards)
        guess = "".join(_draw_guess(board))
        sent_s = time.monotonic()
        await board.chat.send(board.chat.owner, guess)
        await board.chat.wait_for(guess, timeout_ms=120_000)
        self.waits_ms.append((time.monotonic() - sent_s) * 1_000)
