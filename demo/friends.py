"""The simulated members of your group. Their guesses also measure the room's latency."""

import asyncio
import random
import time
from collections import deque
from typing import Final

from bot.telegram import callback_data
from bot.telegram.callback_data import Action, AddEmoji, EraseEmoji, RunCommand, SubmitGuess
from bot.terminal.friends import CasualPlayer
from demo.chat import list_visible
from engine.game.clues import Codes, mark_last
from engine.game.model import ChatLocation, Room, Round
from engine.service.core.context import Services
from engine.service.core.directory import read_open_round, read_room_at
from testbed.fake_telegram import Chat, User

TOAST_TIMEOUT_S: Final = 15
"""Telegram's apps wait this long for the answer to a press."""
_HEAD_START_MS: Final = 120_000
"""For this long, the friends leave the winning guess to you."""
_rng: Final = random.Random()  # noqa: S311 - for guesses of simulated players


async def read_game(services: Services, chat: Chat) -> tuple[Room | None, Round | None]:
    """Return a chat's room and its open round."""
    room = await read_room_at(services, ChatLocation(chat.id))
    if room is None:
        return None, None
    return room, await read_open_round(services, room.id)


def make_probe(round_: Round) -> Codes:
    """Return a guess that repeats an emoji. It is scored, but never leads or wins."""
    return (round_.keyboard[0],) * (round_.size.places - 1) + (round_.keyboard[1],)


class Friends:
    """Mira taps her guesses, and Theo types his. Kai taps probes while you watch a flood.

    ``latencies`` has the Unix time of each tapped guess, and its milliseconds until the score.
    """

    def __init__(self, services: Services, chat: Chat) -> None:
        self.latencies: deque[tuple[float, float]] = deque(maxlen=300)
        self._services = services
        self._chat = chat
        self._mira, self._theo, self._kai = map(chat.telegram.user, ("Mira", "Theo", "Kai"))
        self._tried: deque[Codes] = deque(maxlen=100)
        self._idle_turns = 0

    async def start_round(self) -> None:
        await self._chat.send(self._mira, "/newgame")

    async def take_turn(self) -> None:
        """Make a guess. After a break between rounds, press *Next round*."""
        room, round_ = await read_game(self._services, self._chat)
        self._idle_turns = 0 if round_ else self._idle_turns + 1
        if room is not None and self._idle_turns > 2:
            await self._press(self._mira, room, RunCommand(room.id, "/newgame"))
        if room is None or round_ is None or room.is_paused:
            return
        guess = self._choose_guess(round_)
        if guess is None:
            return
        self._tried.append(guess)
        if _rng.random() < 0.25:
            await self._chat.send(self._theo, "".join(round_.theme.emoji_of(guess)))
        else:
            await self._tap_guess(self._mira, room, round_, guess)

    async def probe(self) -> None:
        room, round_ = await read_game(self._services, self._chat)
        if room is not None and round_ is not None and not room.is_paused:
            await self._tap_guess(self._kai, room, round_, make_probe(round_))

    def _choose_guess(self, round_: Round) -> Codes | None:
        avoided = set(self._tried)
        if round_.time_played_ms(self._services.clock.now_ms()) < _HEAD_START_MS:
            avoided.add(round_.secret)
        marks = mark_last(round_.clues, round_.secret)
        player = CasualPlayer(round_.keyboard, round_.size.places, round_.clues, marks, _rng)
        return player.choose_guess(avoided)

    async def _tap_guess(self, friend: User, room: Room, round_: Round, guess: Codes) -> None:
        for code in guess:
            await self._press(friend, room, AddEmoji(round_.id, round_.keyboard.index(code)))
        pressed_s = time.time()
        toast = await self._press(friend, room, SubmitGuess(round_.id))
        if "".join(round_.theme.emoji_of(guess)) in toast:
            self.latencies.append((time.time(), 1_000 * (time.time() - pressed_s)))
            return
        for _ in guess:  # it was refused, so its emoji are still in the draft
            await self._press(friend, room, EraseEmoji(round_.id))

    async def _press(self, friend: User, room: Room, action: Action) -> str:
        """Press a button of the board. Return the toast, or an empty text if none comes."""
        board = self._chat.messages.get(room.board_message or 0) or list_visible(self._chat)[-1]
        press = await self._chat.press(friend, board, data=callback_data.encode(action))
        await asyncio.wait([press.answer], timeout=TOAST_TIMEOUT_S)
        return press.answer.result() if press.answer.done() else ""
