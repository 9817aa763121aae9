"""How well the board stays in view while groups play, within Telegram's limits.

The model players read only the board. Each takes its best guess, and changes a little. An observer
who knows the code records when marks are due.
"""

from __future__ import annotations

import asyncio
import random
import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import cycle, pairwise
from statistics import fmean, quantiles
from typing import Final

import uvloop

from benchmarks import processes
from benchmarks.crowd import KnownRound, read_known_round
from benchmarks.figure import Figure
from bot.telegram.keyboards import RULED_OUT_SIGN
from bot.texts.daily import draw_marks
from engine.game import clues
from engine.game.clues import Clues, Codes
from engine.game.rules import SIZES
from engine.store.database import Database
from testbed.fake_telegram import Chat, FakeTelegram, Message, User
from testbed.installation import Installation
from testbed.rounds import list_keys, live_boards
from testbed.waiting import wait_until

_SIZE: Final = SIZES["normal"]
_MEMBERS: Final = 4
_GROUPS: Final = 12
"""For each kind of group."""
_THINKING_S: Final = (6, 18)
_TALK_S: Final = 15
_BURIED: Final = 3
"""Messages below the board."""
_SAMPLE_S: Final = 0.1
_BEST_GUESS: Final = re.compile(
    r"^\u200e(.+?)\u200e \d+%👑.*(?:\n\u200e([🟩🟡✖️]+)\u200e\n)?", re.MULTILINE
)


@dataclass(frozen=True, slots=True)
class _Kind:
    """How a group plays. The players who don't type tap, and the other members talk."""

    title: str
    players: int
    typists: int
    buried_aim: str = ""


_KINDS: Final = (
    _Kind("2 of 4 type", players=4, typists=2, buried_aim="5"),
    _Kind("4 of 4 type", players=4, typists=4, buried_aim="5"),
    _Kind("1 taps, 3 talk", players=1, typists=0),
)


@dataclass(slots=True)
class _Results:
    """``is_buried`` is sampled all the time, ``marks_s`` per marks, and the others per round."""

    is_buried: list[bool] = field(default_factory=list)
    marks_s: list[float] = field(default_factory=list)
    messages: list[int] = field(default_factory=list)
    sounds: list[int] = field(default_factory=list)
    calls: list[int] = field(default_factory=list)
    guesses: list[int] = field(default_factory=list)
    durations_s: list[float] = field(default_factory=list)


def measure(*, is_quick: bool) -> Iterator[Figure]:
    with processes.open_installation("SQLite") as installation:
        results = uvloop.run(_play(installation, duration_s=240 if is_quick else 400))
    for kind, result in results.items():
        title = kind.title
        buried = 100 * fmean(result.is_buried)
        marks_s = quantiles(result.marks_s, n=10)[-1]
        yield Figure(f"{title}: finished rounds", len(result.messages), "")
        yield Figure(
            f"{title}: three or more messages below the board", buried, "%", aim=kind.buried_aim
        )
        yield Figure(f"{title}: marks reach the board, p90", marks_s, "s", aim="6")
        yield Figure(f"{title}: new messages in a round", fmean(result.messages), "")
        yield Figure(f"{title}: of these, with a sound", fmean(result.sounds), "")
        yield Figure(f"{title}: messages, edits and deletions in a round", fmean(result.calls), "")
        yield Figure(f"{title}: guesses in a round", fmean(result.guesses), "")
        yield Figure(f"{title}: time of a round", fmean(result.durations_s), "s")


async def _play(installation: Installation, duration_s: int) -> dict[_Kind, _Results]:
    results = {kind: _Results() for kind in _KINDS}
    async with FakeTelegram() as telegram:
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
        await installation.start("up")
        database = Database(installation.database_url)
        async with asyncio.TaskGroup() as tasks:
            groups = [_Group(telegram, kind, results[kind]) for kind in _KINDS * _GROUPS]
            playing = [tasks.create_task(group.play(database)) for group in groups]
            await asyncio.sleep(duration_s)
            for task in playing:
                task.cancel()
        await database.close()
        await asyncio.to_thread(installation.stop)
        telegram.assert_clean()
    return results


class _Group:
    def __init__(self, telegram: FakeTelegram, kind: _Kind, results: _Results) -> None:
        members = [telegram.user(f"Player {number}") for number in range(_MEMBERS)]
        self._players = members[: kind.players]
        self._typists = members[: kind.typists]
        self._talkers = members[kind.players :]
        self._chat = telegram.supergroup("Room", *members)
        self._results = results

    async def play(self, database: Database) -> None:
        chat = self._chat
        while True:
            command = await chat.send(chat.owner, f"/newgame {_SIZE.name}")
            await wait_until(partial(_has_board_below, command), "the board is sent", poll_ms=100)
            observer = _Observer(chat, await read_known_round(database, chat), self._results)
            async with asyncio.TaskGroup() as tasks:
                acting = [tasks.create_task(self._guess(it, observer)) for it in self._players]
                acting.append(tasks.create_task(self._talk()))
                await observer.watch_until_reveal(command)
                for task in acting:
                    task.cancel()
            await asyncio.sleep(random.uniform(*_THINKING_S))

    async def _talk(self) -> None:
        for talker in cycle(self._talkers):
            await asyncio.sleep(_TALK_S)
            await self._chat.send(talker, "nice weather")

    async def _guess(self, player: User, observer: _Observer) -> None:
        while True:
            await asyncio.sleep(random.uniform(*_THINKING_S))
            boards = live_boards(self._chat)
            if not boards:
                continue
            guess = _choose_guess(boards[-1])
            observer.record(guess)
            if player in self._typists:
                await self._chat.send(player, "".join(guess))
                continue
            for label in (*guess, "Guess"):
                await self._chat.press(player, boards[-1], label)


def _has_board_below(command: Message) -> bool:
    """The last round's board stays in the chat for some seconds."""
    return any(board.id > command.id for board in live_boards(command.chat))


def _choose_guess(board: Message) -> list[str]:
    """Swap two places of the best guess or replace one, and drop the emoji that are ruled out."""
    keys = list_keys(board)
    allowed = [key for key in keys if key + RULED_OUT_SIGN not in board.labels]
    best = _BEST_GUESS.search(board.text)
    if best is None:
        return random.sample(allowed, _SIZE.places)
    guess = sorted((key for key in keys if key in best[1]), key=best[1].index)
    marks = (best[2] or "?" * _SIZE.places).replace("\ufe0f", "")
    open_places = [place for place, mark in enumerate(marks) if mark != "🟩"]
    unused = [key for key in allowed if key not in guess]
    random.shuffle(unused)
    wrong_places = [place for place in open_places if guess[place] not in allowed]
    if unused and not best[2] and random.random() < 0.5:
        wrong_places = wrong_places or [random.choice(open_places)]
    for place in wrong_places:
        guess[place] = unused.pop()
    if len(open_places) > 1 and (not wrong_places or "🟡" in marks):
        first, second = random.sample(open_places, 2)
        guess[first], guess[second] = guess[second], guess[first]
    return guess


class _Observer:
    """Knows a round's code, and watches its chat."""

    def __init__(self, chat: Chat, round_: KnownRound, results: _Results) -> None:
        self._chat = chat
        self._round = round_
        self._results = results
        self._clues = Clues()
        self._guess_count = 0
        self._tried: set[Codes] = set()
        self._due_marks: dict[tuple[str, str], float] = {}
        """When marks were earned, by their guess and their own line."""

    def record(self, guess: Sequence[str]) -> None:
        self._guess_count += 1
        round_ = self._round
        by_emoji = dict(zip(round_.theme.emoji_of(round_.keyboard), round_.keyboard, strict=True))
        codes = tuple(by_emoji[emoji] for emoji in guess)
        if codes in self._tried:
            return
        self._tried.add(codes)
        earlier = self._clues
        self._clues = clues.add_guess(earlier, round_.secret, codes)
        if self._clues.marked != earlier.marked:
            marked = "".join(round_.theme.emoji_of(self._clues.last_marked))
            marks = draw_marks(clues.mark_last(self._clues, round_.secret))
            self._due_marks[marked, marks] = time.monotonic()

    async def watch_until_reveal(self, command: Message) -> None:
        started_at = time.monotonic()
        while True:
            messages = [it for it in self._chat.messages.values() if it.id > command.id]
            by_bot = [it for it in messages if it.sender is self._chat.telegram.bot]
            if any("cracked it" in message.text for message in by_bot):
                self._results.messages.append(len(by_bot))
                self._results.sounds.append(sum(not message.is_silent for message in by_bot))
                sent = [it for it in self._chat.sent if it.message.id > command.id]
                deletions = len(by_bot) - 1  # only the reveal stays
                self._results.calls.append(len(sent) + deletions)
                self._results.guesses.append(self._guess_count)
                self._results.durations_s.append(time.monotonic() - started_at)
                return
            if boards := live_boards(self._chat):
                below = [it for it in messages if it.id > boards[-1].id and not it.is_deleted]
                self._results.is_buried.append(len(below) >= _BURIED)
                self._find_marks(boards[-1])
            await asyncio.sleep(_SAMPLE_S)

    def _find_marks(self, board: Message) -> None:
        for line, next_line in pairwise(board.text.splitlines()):
            for marked, marks in list(self._due_marks):
                if marked in line and marks == next_line:
                    earned_at = self._due_marks.pop((marked, marks))
                    self._results.marks_s.append(time.monotonic() - earned_at)
