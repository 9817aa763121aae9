"""Moves the clock of a bot that runs in the test's process."""

import time

from engine.game.days import DAY_MS
from engine.service.core.timing.clock import QueueClock
from testbed.fake_telegram import chats
from tests.support.midday import find_shift_ms


class Clock:
    """The clock of the bot and of Telegram. It starts on a Thursday, and tests move it forward."""

    def __init__(self) -> None:
        self._passed_ms = 0
        self._read = QueueClock.now_ms
        self.skip(find_shift_ms())

    def read(self, clock: QueueClock) -> int:
        return self._read(clock) + self._passed_ms

    def go_to(self, hour: int) -> None:
        """Advance to the next occurrence of this UTC hour."""
        now_ms = int(time.time() * 1_000) + self._passed_ms
        self.skip((hour * 3_600_000 - now_ms) % DAY_MS)

    def skip(self, ms: int) -> None:
        self._passed_ms += ms
        chats.clock_shift_ms = self._passed_ms
