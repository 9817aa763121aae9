"""Latency from a button press to its toast.

Presses arrive by webhook. The bot, a worker, Valkey and PostgreSQL run as in production. The
fake Telegram takes 100 ms to confirm a toast, as a distant one would.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from statistics import quantiles
from typing import Final

import uvloop

from benchmarks.figure import Figure
from benchmarks.processes import choose_webhook_settings, open_installation
from tests.bot.telegram.guessing import live_boards
from tests.support.fake_telegram import Chat, FakeTelegram, Fault, Message, User
from tests.support.installation import Installation

_PLAYERS: Final = 500
_CALL_MS: Final = 100
_MAX_WAIT_S: Final = 60


@dataclass(slots=True)
class _Waits:
    """How long toasts took, in ms."""

    alone: list[float] = field(default_factory=list)
    scores_alone: list[float] = field(default_factory=list)
    of_50_at_once: list[float] = field(default_factory=list)
    scores_of_50_at_once: list[float] = field(default_factory=list)
    of_300_at_once: list[float] = field(default_factory=list)
    of_500_in_5_s: list[float] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Player:
    user: User
    chat: Chat
    board: Message

    async def press(self, label: str, delay_s: float = 0) -> float:
        """Return how long the toast took, in ms."""
        await asyncio.sleep(delay_s)
        began_at = time.perf_counter()
        press = await self.chat.press(self.user, self.board, label)
        await asyncio.wait_for(press.answer, _MAX_WAIT_S)
        return (time.perf_counter() - began_at) * 1_000


def measure(*, is_quick: bool) -> Iterator[Figure]:
    runs = 1 if is_quick else 5
    with open_installation() as installation:
        waits = uvloop.run(_play(installation, runs))
    yield _find_median("toast of a tap that comes alone, p50", waits.alone)
    yield _find_median("score of a tapped guess that comes alone, p50", waits.scores_alone)
    yield _find_p99("toasts of 50 taps at once, p99", waits.of_50_at_once)
    yield _find_p99("scores of 50 tapped guesses at once, p99", waits.scores_of_50_at_once)
    yield _find_p99("toasts of 300 taps at once, p99", waits.of_300_at_once)
    yield _find_p99("toasts of 500 taps in 5 s, p99", waits.of_500_in_5_s)


def _find_median(what: str, waits_ms: Sequence[float]) -> Figure:
    return Figure(what, quantiles(waits_ms, n=100)[49], "ms")


def _find_p99(what: str, waits_ms: Sequence[float]) -> Figure:
    return Figure(what, quantiles(waits_ms, n=100)[98], "ms", aim="500")


async def _play(installation: Installation, runs: int) -> _Waits:
    settings = choose_webhook_settings()
    waits = _Waits()
    async with FakeTelegram(is_unlimited=True) as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in ("bot", "worker"):
            await asyncio.to_thread(installation.start, name)
        telegram.faults.append(Fault("answerCallbackQuery", times=sys.maxsize, delay_ms=_CALL_MS))
        players = await _open_round(telegram)
        lone_tappers = players[::10]
        lone_guessers = players[-10:]
        await _tap_together(players)  # warms up the connections
        for _ in range(runs):
            for player in lone_tappers:
                waits.alone += await _tap_together([player])
            for player in lone_guessers:
                waits.scores_alone += await _guess_together([player])
            waits.of_50_at_once += await _tap_together(players[:50])
            waits.scores_of_50_at_once += await _guess_together(players[:50])
            waits.of_300_at_once += await _tap_together(players[:300])
            waits.of_500_in_5_s += await _tap_together(players, seconds=5)
        webhook = telegram.updates.webhook
        assert webhook is not None
        assert not webhook.last_error, f"a press came in vain: {webhook.last_error}"
        await asyncio.to_thread(installation.stop)
    return waits


async def _open_round(telegram: FakeTelegram) -> list[_Player]:
    users = [telegram.user(f"Player {number}") for number in range(_PLAYERS)]
    chat = telegram.supergroup("Room", users[0])
    await chat.send(users[0], "/newgame classic 1440")
    await chat.wait_for("Be the first")
    return [_Player(user, chat, live_boards(chat)[-1]) for user in users]


async def _tap_together(players: Sequence[_Player], seconds: float = 0) -> list[float]:
    """Let each player tap an emoji once, spread over ``seconds``; return the waits in ms."""
    presses = []
    for number, player in enumerate(players):
        delay_s = seconds * number / len(players)
        presses.append(player.press(player.board.labels[0], delay_s))
    return await asyncio.gather(*presses)


async def _guess_together(players: Sequence[_Player]) -> list[float]:
    """Let players of one chat fill in a guess and then send it; return how long the scores took."""
    for label in players[0].board.labels[:6]:
        await asyncio.gather(*(player.press(label) for player in players))
    return await asyncio.gather(*(player.press("Guess") for player in players))
