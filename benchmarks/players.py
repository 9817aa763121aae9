"""Simulated chats that play the game and record the latency of each reply."""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable
from typing import Final

from benchmarks.latency import Request
from engine.store.database import Database
from testbed.fake_telegram import Chat, FakeTelegram, Message, User
from testbed.player import NEW_GAME, read_known_round
from testbed.rounds import list_keys, live_boards

INTERVAL_S: Final = 10
"""The time between two actions of an active group."""
BOARD_ICON: Final = "🧩"
_KEYBOARD_SIZE: Final = 12
_CODE_LENGTH: Final = 5
PRESSES_PER_GUESS: Final = _CODE_LENGTH + 1
_BOARD_TIMEOUT_S: Final = 300


class TimedChat:
    """Sends messages to the bot, and matches its replies to them."""

    def __init__(self, chat: Chat) -> None:
        self.chat = chat
        self.chat.on_text = self._match_reply
        self.commands: list[Request] = []
        self._pending: list[Request] = []

    async def send_command(self, text: str, expected: str) -> Request:
        """Send a command as the chat owner. The reply must contain ``expected``."""
        command = await self._send(self.chat.owner, text, expected)
        self.commands.append(command)
        return command

    async def _send(self, user: User, text: str, expected: str) -> Request:
        request = Request(expected)
        self._pending.append(request)
        await self.chat.send(user, text)
        return request

    def _match_reply(self, message: Message) -> None:
        """Complete the matching request and all earlier ones, because replies may be merged."""
        shown = [index for index, it in enumerate(self._pending) if it.expected in message.text]
        if not shown:
            return
        replied_count = shown[-1] + 1
        for request in self._pending[:replied_count]:
            request.complete()
        del self._pending[:replied_count]


class Group(TimedChat):
    """A new group chat that plays ``normal`` rounds.

    The secret code is read from ``database``. Without it, a guess may be correct by chance.
    """

    def __init__(self, telegram: FakeTelegram, database: Database | None) -> None:
        super().__init__(telegram.supergroup("Room", telegram.user("Owner")))
        self.guesses: list[Request] = []
        self.presses: list[Request] = []
        self._database = database
        self._keys: list[str] = []
        self._code = ""
        self._tried: set[tuple[str, ...]] = set()
        self._tapped_guess: tuple[str, ...] = ()

    async def open_round(self) -> None:
        """Send ``/newgame``, and wait for the board."""
        command = await self.send_command(NEW_GAME, BOARD_ICON)
        async with asyncio.timeout(_BOARD_TIMEOUT_S):
            await command.replied.wait()
        await self.read_round()

    async def read_round(self) -> None:
        """Learn the keys and the code of the round whose board is the newest."""
        self._keys = list_keys(live_boards(self.chat)[-1])[:_KEYBOARD_SIZE]
        if self._database is not None:
            round_ = await read_known_round(self._database, self.chat)
            self._code = "".join(round_.theme.emoji_of(round_.secret))

    async def type_guess(self, player: User | None = None, *, is_right: bool = False) -> Request:
        """Type a guess, by default as the chat owner. This doesn't wait for the reply."""
        emoji = self._code if is_right else "".join(self._draw_wrong_guess())
        guess = await self._send(player or self.chat.owner, emoji, emoji)
        self.guesses.append(guess)
        return guess

    async def press_button(self) -> Request:
        """Press the next button of a wrong guess. Only a toast with the draft counts as a reply."""
        position = len(self.presses) % PRESSES_PER_GUESS
        if position == 0:
            self._tapped_guess = self._draw_wrong_guess()
        label = [*self._tapped_guess, "Guess"][position]
        request = Request("".join(self._tapped_guess[: position + 1]))
        self.presses.append(request)

        def match_toast(toast: asyncio.Future[str]) -> None:
            if request.expected in toast.result():
                request.complete()

        press = await self.chat.press(self.chat.owner, live_boards(self.chat)[-1], label)
        press.answer.add_done_callback(match_toast)
        return request

    def _draw_wrong_guess(self) -> tuple[str, ...]:
        """Return the emoji of a wrong guess that this group has not tried yet."""
        while True:
            guess = tuple(random.sample(self._keys, _CODE_LENGTH))
            if guess not in self._tried and "".join(guess) != self._code:
                self._tried.add(guess)
                return guess


async def repeat_steadily(action: Callable[[], Awaitable[object]]) -> None:
    """Run ``action`` every ``INTERVAL_S`` until cancelled, starting at a random offset.

    The schedule is fixed, so that a stall doesn't synchronize the groups for the rest of the run.
    """
    due_s = time.monotonic() + random.uniform(0, INTERVAL_S)
    while True:
        await asyncio.sleep(due_s - time.monotonic())
        await action()
        due_s += INTERVAL_S
