"""Floods a second group with typed guesses, and watches that room's queue."""

import asyncio
import itertools
import time
from collections import deque
from typing import Final, NamedTuple

from demo.friends import make_probe, read_game
from engine.game.operations import Operator
from engine.service.core.context import Services
from engine.service.operators.actions import set_global_pause
from testbed.fake_telegram import FakeTelegram

DURATION_S: Final = 120
PAUSE_S: Final = 5
TICK_S: Final = 0.05
_GUESSES_PER_S: Final = 200
_PLAYERS: Final = 200
_TICKS_PER_SAMPLE: Final = 5
_OPERATOR: Final = Operator("Demo", "terminal")


class Sample(NamedTuple):
    """The flooded room at a Unix time. ``in_flight`` is the peak since the last sample."""

    at_s: float
    waiting: int
    in_flight: int
    ceiling: int
    is_scoring_paused: bool


class Flood:
    """Guesses are sent until the Unix time ``ends_s``."""

    def __init__(self, services: Services, telegram: FakeTelegram) -> None:
        self.samples: deque[Sample] = deque(maxlen=300)
        self.ends_s = 0.0
        self.paused_s = 0.0
        self._services = services
        self._chat = telegram.supergroup("Flooders", telegram.user("Flood admin"))
        self._players = itertools.cycle([telegram.user(f"Flooder {n}") for n in range(_PLAYERS)])
        self._sent_until_s = 0.0
        self._pausing = asyncio.Lock()

    @property
    def seconds_left(self) -> float:
        return max(0, self.ends_s - time.time())

    async def open_round(self) -> None:
        await self._chat.send(self._chat.owner, "/newgame classic 1440")

    async def start(self) -> None:
        self._forget_messages()
        await self.open_round()  # the last one may have expired
        self._sent_until_s = time.time()
        self.ends_s = time.time() + DURATION_S

    def _forget_messages(self) -> None:
        """A flood leaves 24,000 messages behind. The bot only needs its board."""
        self._chat.sent.clear()
        messages = self._chat.messages
        self._chat.messages = {each.id: each for each in messages.values() if each.keyboard}

    async def send_due_guesses(self) -> None:
        if not self.seconds_left:
            return
        _, round_ = await read_game(self._services, self._chat)
        now_s = time.time()
        count = round(min(1, now_s - self._sent_until_s) * _GUESSES_PER_S)
        self._sent_until_s = now_s
        if round_ is None:
            return
        guess = "".join(round_.theme.emoji_of(make_probe(round_)))
        for _ in range(count):
            await self._chat.send(next(self._players), guess)

    async def pause_scoring(self) -> None:
        """Do what ``codemojex pause --all`` does, and undo it after ``PAUSE_S``."""
        if self._pausing.locked():
            return
        async with self._pausing:
            self.paused_s = time.time()
            await set_global_pause(self._services, _OPERATOR, is_paused=True)
            await asyncio.sleep(PAUSE_S)
            await set_global_pause(self._services, _OPERATOR, is_paused=False)

    async def take_sample(self) -> None:
        """A guess is in flight for only a few milliseconds, so look several times."""
        room, _ = await read_game(self._services, self._chat)
        if room is None:
            return
        looks = []
        for _ in range(_TICKS_PER_SAMPLE):
            await asyncio.sleep(TICK_S)
            looks.append(await self._services.guesses.stats(0, [room.id]))
        peak = max(stats.deepest[0].in_flight for stats in looks)
        (group,) = looks[-1].deepest
        sample = Sample(time.time(), group.waiting, peak, group.ceiling, looks[-1].is_paused)
        self.samples.append(sample)
