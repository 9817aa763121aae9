"""Latency of boards, answers and reveals while many groups play.

The benchmark fails if the bot exceeds one of Telegram's rate limits.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from statistics import quantiles
from typing import Final

import uvloop

from benchmarks.figure import Figure
from benchmarks.processes import open_installation
from engine.game.model import Round
from engine.store import rooms as room_store
from engine.store.database import Database
from engine.store.rounds import newest_round
from testbed.fake_telegram import Chat, FakeTelegram, Message, User
from testbed.fake_telegram.chats import SentText
from testbed.installation import Installation, choose_webhook_settings
from testbed.waiting import wait_until

_GROUPS: Final = (20, 150, 1_000)
_INTERVAL_S: Final = 10
"""Interval between a group's messages."""
_GUESSES: Final = 12
"""Guesses per round. The last one is correct."""
_JOINING_A_SECOND: Final = 20
_MAX_WAIT_MS: Final = 300_000


_Waits = Mapping[str, list[float]]
"""Latencies in ms, by kind of message."""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    for count in _GROUPS[:1] if is_quick else _GROUPS:
        with open_installation(is_durable=False) as installation:
            yield from uvloop.run(_play(installation, count, seconds=20 if is_quick else 60))


async def _play(installation: Installation, count: int, seconds: int) -> list[Figure]:
    """Let groups join one after the other, and then play for some time."""
    settings = choose_webhook_settings()
    waits: _Waits = {"new boards": [], "answers": [], "reveals": []}
    database = Database(installation.database_url)
    async with FakeTelegram() as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in ("bot", "worker"):
            await asyncio.to_thread(installation.start, name)
        groups = [_Group(telegram, database, waits, number) for number in range(count)]
        playing = [asyncio.create_task(group.play()) for group in groups]
        await asyncio.sleep(count / _JOINING_A_SECOND + seconds)
        for task in playing:
            task.cancel()
        await asyncio.gather(*playing, return_exceptions=True)
        await asyncio.to_thread(installation.stop)
        await database.close()
        telegram.assert_clean()
    sent = [sent for group in groups for sent in group.chat.sent]
    figures = [Figure(f"{count} groups: most calls in a second", _count_peak(sent), "", aim="30")]
    for what, waits_ms in waits.items():
        cuts = quantiles(waits_ms, n=100)
        figures.append(Figure(f"{count} groups: {what}, p50", cuts[49], "ms"))
        figures.append(Figure(f"{count} groups: {what}, p99", cuts[98], "ms"))
    return figures


def _count_peak(sent: Sequence[SentText]) -> int:
    """Count the messages and edits of the busiest second."""
    times_ms = sorted(each.sent_ms for each in sent)
    first = 0
    peak = 0
    for last, time_ms in enumerate(times_ms):
        while times_ms[first] <= time_ms - 1_000:
            first += 1
        peak = max(peak, last - first + 1)
    return peak


class _Group:
    """A group whose only player begins a round, guesses, and begins the next."""

    def __init__(
        self, telegram: FakeTelegram, database: Database, waits: _Waits, number: int
    ) -> None:
        self._player: User = telegram.user(f"Player {number}")
        self.chat: Chat = telegram.supergroup(f"Room {number}", self._player)
        self._database = database
        self._waits = waits
        self._number = number

    async def play(self) -> None:
        """Play until cancelled. The groups differ in when they guess and when their rounds end."""
        delay_s = self._number * 0.618 % 1 * _INTERVAL_S  # spreads any number of groups evenly
        await asyncio.sleep(self._number / _JOINING_A_SECOND + delay_s)
        guesses = 1 + self._number % _GUESSES
        while True:
            await self._send("/newgame", lambda sent: "Guess" in sent.message.labels, "new boards")
            round_ = await self._read_round()
            codes = itertools.permutations(round_.keyboard, round_.size.places)
            wrong = [code for code in itertools.islice(codes, guesses) if code != round_.secret]
            for code in wrong[1:]:
                await asyncio.sleep(_INTERVAL_S)
                emoji = "".join(round_.theme.emoji_of(code))
                await self._send(emoji, partial(_shows, emoji), "answers")
            await asyncio.sleep(_INTERVAL_S)
            right = "".join(round_.theme.emoji_of(round_.secret))
            await self._send(right, lambda sent: "/newgame" in _list_data(sent.message), "reveals")
            await asyncio.sleep(_INTERVAL_S)
            guesses = _GUESSES

    async def _send(self, text: str, is_answer: Callable[[SentText], bool], kind: str) -> None:
        """Send a message and record the latency of the answer."""
        seen = len(self.chat.sent)
        asked = await self.chat.send(self._player, text)
        answers = await wait_until(
            lambda: [sent for sent in self.chat.sent[seen:] if is_answer(sent)],
            f"{self.chat.title} shows an answer to {text}",
            timeout_ms=_MAX_WAIT_MS,
            poll_ms=500,  # a thousand groups that look more often would slow down the fake
        )
        self._waits[kind].append(answers[0].sent_ms - asked.sent_ms)

    async def _read_round(self) -> Round:
        async with self._database.reading() as sql:
            rooms = await room_store.find_rooms(sql, [(self.chat.id, 0)])
            round_ = await newest_round(sql, rooms[self.chat.id, 0].id)
        assert round_ is not None
        return round_


def _shows(text: str, sent: SentText) -> bool:
    return text in sent.text


def _list_data(message: Message) -> str:
    return " ".join(button.get("callback_data", "") for row in message.keyboard for button in row)
