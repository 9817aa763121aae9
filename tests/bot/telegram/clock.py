"""Moves the clock of a bot that runs in the test's process."""

import time

from engine.game.days import DAY_MS
from engine.service.core.clock import QueueClock
from tests.support.midday import find_shift_ms


class Clock:
    """The clock shared by all processes. It starts on a Thursday, and tests move it forward."""

    def __init__(self) -> None:
        self._passed_ms = find_shift_ms()
        self._read = QueueClock.now_ms

    def read(self, clock: QueueClock) -> int:
        return self._read(clock) + self._passed_ms

    def go_to(self, hour: int) -> None:
        """Advance to the next occurrence of this UTC hour."""
        now_ms = int(time.time() * 1_000) + self._passed_ms
        self._passed_ms += (hour * 3_600_000 - now_ms) % DAY_MS
