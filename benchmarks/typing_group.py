"""A group that types its guesses, and times them until their scores are in the chat."""

import asyncio
import random
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Final

from benchmarks.processes import run_up
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram, Message, User
from testbed.player import NEW_GAME, read_known_round
from testbed.rounds import list_keys, live_boards
from testbed.waiting import wait_until

INTERVAL_S: Final = 10
_KEYS: Final = 12
_PLACES: Final = 5
_BOARD_TIMEOUT_MS: Final = 300_000


@asynccontextmanager
async def run_strictly(python: str) -> AsyncIterator[tuple[FakeTelegram, Database]]:
    """Run ``codemojex up`` on SQLite. Fail if it exceeds a documented rate limit."""
    async with FakeTelegram() as telegram, run_up(python, "SQLite", telegram) as installation:
        database = Database(installation.database_url)
        yield telegram, database
        await database.close()
    telegram.assert_clean()


@dataclass(slots=True)
class Guess:
    """Times are by the monotonic clock."""

    emoji: str
    is_right: bool
    typed_s: float = field(default_factory=time.monotonic)
    answered_s: float | None = None
    answered: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def wait_s(self) -> float:
        """The wait so far, if there is no answer yet."""
        return (self.answered_s or time.monotonic()) - self.typed_s


class TypingGroup:
    """``database`` tells the code. Without one, a guess may be right by chance."""

    def __init__(self, telegram: FakeTelegram, database: Database | None) -> None:
        self.chat = telegram.supergroup("Room", telegram.user("Owner"))
        self.chat.on_text = self._read
        self.guesses: list[Guess] = []
        self._database = database
        self._unanswered: list[Guess] = []
        self._keys: list[str] = []
        self._code = ""
        self._tried: set[tuple[str, ...]] = set()

    async def open_round(self) -> None:
        command = await self.chat.send(self.chat.owner, NEW_GAME)

        def find_boards() -> list[Message]:
            return [board for board in live_boards(self.chat) if board.id > command.id]

        boards = await wait_until(find_boards, "the board is sent", _BOARD_TIMEOUT_MS, poll_ms=250)
        self._keys = list_keys(boards[-1])[:_KEYS]
        if self._database is not None:
            round_ = await read_known_round(self._database, self.chat)
            self._code = "".join(round_.theme.emoji_of(round_.secret))

    def draw_wrong_guess(self) -> tuple[str, ...]:
        """Return the emoji of a wrong guess that this group has not tried yet."""
        while True:
            guess = tuple(random.sample(self._keys, _PLACES))
            if guess not in self._tried and "".join(guess) != self._code:
                self._tried.add(guess)
                return guess

    async def type_guess(self, player: User, *, is_right: bool = False) -> Guess:
        emoji = self._code
        if not is_right:
            emoji = "".join(self.draw_wrong_guess())
        guess = Guess(emoji, is_right)
        self.guesses.append(guess)
        self._unanswered.append(guess)
        await self.chat.send(player, guess.emoji)
        return guess

    async def type_steadily(self) -> None:
        """Keep to a fixed schedule, so that a stall doesn't bunch the groups together for good."""
        due_s = time.monotonic() + random.uniform(0, INTERVAL_S)
        while True:
            await asyncio.sleep(due_s - time.monotonic())
            await self.type_guess(self.chat.owner)
            due_s += INTERVAL_S

    def _read(self, message: Message) -> None:
        """A message that shows a guess also answers the earlier ones, which may not fit in it."""
        shown = [index for index, it in enumerate(self._unanswered) if it.emoji in message.text]
        if not shown:
            return
        answered_count = shown[-1] + 1
        for guess in self._unanswered[:answered_count]:
            guess.answered_s = time.monotonic()
            guess.answered.set()
        del self._unanswered[:answered_count]
