"""The chats that you don't see: one that floods, and a quiet one."""

import asyncio
import itertools
import time
from typing import Final

from demo.chat import list_visible
from demo.friends import read_game
from demo.stopwatch import Sender, Stopwatch
from engine.game.model import Room
from engine.game.operations import Operator
from engine.lanes import GroupStats
from engine.service.core.context import Services
from engine.service.operators.actions import set_room_limits
from testbed.fake_telegram import FakeTelegram

# The page, static/index.html, quotes the next three figures.
_GUESSES_PER_S: Final = 200
_LOW_CEILING: Final = 1
_LOW_CEILING_DURATION_S: Final = 20
_DURATION_S: Final = 30
_TICK_S: Final = 0.1
_OVERLOAD: Final = 1.5
"""Guesses sent per scored guess under the low ceiling, so that fast machines get a backlog too."""
_MAX_BACKLOG: Final = 4_500
"""Below the room's cap, so that no guess is refused."""
_OPERATOR: Final = Operator("Demo", "terminal")


class BackgroundChat:
    """A chat whose players type wrong guesses in turn. Its round lasts a day."""

    def __init__(
        self, services: Services, telegram: FakeTelegram, title: str, player_count: int
    ) -> None:
        players = [telegram.user(f"Player {number + 1}") for number in range(player_count)]
        self.chat = telegram.supergroup(title, *players)
        self._services = services
        self._players = itertools.cycle(players)

    async def open_round(self) -> None:
        await self.chat.send(self.chat.owner, "/newgame classic 1440")

    async def type_guesses(self, count: int, stopwatch: Stopwatch, sender: Sender) -> None:
        """Send guesses, and time the first one."""
        _, round_ = await read_game(self._services, self.chat)
        if round_ is None:
            await self.open_round()
            return
        self._forget_messages()
        (emoji,) = round_.theme.emoji_of(round_.keyboard[:1])
        guess = emoji * round_.size.places  # it is scored, but can't win
        messages = [await self.chat.send(next(self._players), guess) for _ in range(count)]
        if messages:
            stopwatch.time_message(sender, messages[0])

    def _forget_messages(self) -> None:
        """Save memory: the bot needs only the messages that it may still edit or delete."""
        self.chat.sent.clear()
        bot = self.chat.telegram.bot
        kept = [each for each in list_visible(self.chat) if each.sender is bot]
        self.chat.messages = {each.id: each for each in kept}


class Flood:
    """Floods a room while its ceiling is lowered, and then with the default ceiling.

    ``low_from`` and ``low_until`` are the times of the latest lowered ceiling, by the monotonic
    clock.
    """

    def __init__(self, services: Services, flooders: BackgroundChat, stopwatch: Stopwatch) -> None:
        self.low_from = 0.0
        self.low_until = 0.0
        self._ends_at = 0.0
        self._services = services
        self._flooders = flooders
        self._stopwatch = stopwatch
        self._started = asyncio.Event()

    @property
    def seconds_left(self) -> float:
        return max(0, self._ends_at - time.monotonic())

    def start(self) -> None:
        if self.seconds_left:
            return
        self.low_from = time.monotonic()
        self.low_until = self.low_from + _LOW_CEILING_DURATION_S
        self._ends_at = self.low_from + _DURATION_S
        self._started.set()

    async def read_queue(self) -> GroupStats:
        room = await self._read_room()
        stats = await self._services.guesses.stats(0, [room.id])
        return stats.deepest[0]

    async def run_once(self) -> None:
        """Wait for ``start``, and then flood."""
        await self._started.wait()
        self._started.clear()
        await self._set_ceiling(_LOW_CEILING)
        await self._send_until(self.low_until)
        await self._set_ceiling(None)
        await self._send_until(self._ends_at)

    async def _set_ceiling(self, ceiling: int | None) -> None:
        room = await self._read_room()
        await set_room_limits(self._services, _OPERATOR, room.id, {"ceiling": ceiling})

    async def _send_until(self, ends_at: float) -> None:
        sent_at = time.monotonic()
        scored_before = await self._count_scored()
        while sent_at < ends_at:
            await asyncio.sleep(_TICK_S)
            queue = await self.read_queue()
            scored = await self._count_scored()
            now = time.monotonic()
            due = min(1, now - sent_at) * _GUESSES_PER_S
            if queue.ceiling == _LOW_CEILING:
                due = max(due, _OVERLOAD * (scored - scored_before))
            count = min(round(due), _MAX_BACKLOG - queue.waiting)
            if queue.is_paused:
                count = 0
            await self._flooders.type_guesses(count, self._stopwatch, "flood")
            sent_at = now
            scored_before = scored

    async def _count_scored(self) -> int:
        _, round_ = await read_game(self._services, self._flooders.chat)
        return round_.guess_count if round_ else 0

    async def _read_room(self) -> Room:
        room, _ = await read_game(self._services, self._flooders.chat)
        assert room is not None  # noqa: S101 - the page is served once all rooms exist
        return room
