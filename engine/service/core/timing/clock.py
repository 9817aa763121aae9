"""The clock that all processes share."""

import time
from typing import Final

from engine.game.model import Round
from engine.lanes import Lanes

_MAX_FREEZE_MS: Final = 60_000
"""The largest backward jump that ``QueueClock`` absorbs by freezing until Redis catches up.

The queue clock loses a few seconds when the server clock is set back. A larger jump means that
Redis lost the clock state, so ``QueueClock`` resets to the new time.
"""


class QueueClock:
    """A local clock synchronized with the Redis server, in milliseconds.

    Use ``now_ms`` for durations: it never goes backwards unless Redis loses its data. Use
    ``calendar_ms`` for dates: it follows the server's wall clock, even if that is set back. Both
    are synced every few seconds and advanced by the local monotonic clock in between. See
    docs/decisions/0002-one-clock.md.
    """

    def __init__(self, lanes: Lanes) -> None:
        self._lanes = lanes
        self._offset_ms = 0.0
        self._earliest_ms = 0
        self._wall_offset_s = _read_wall_offset_s()
        self.ahead_ms = 0
        self.started_ms = 0
        """When this process first read the clock."""

    async def sync(self) -> None:
        """Synchronize with the queue clock in Redis. Must be called before first use."""
        wall_offset_s = _read_wall_offset_s()
        asked_ms = time.monotonic() * 1000
        now_ms = await self._lanes.inspector.now_us() / 1000
        responded_ms = time.monotonic() * 1000
        self.ahead_ms = await self._lanes.inspector.read_clock_lead_us() // 1000
        self._earliest_ms = self.now_ms()
        if self._earliest_ms - now_ms > _MAX_FREEZE_MS:
            self._earliest_ms = 0
        # Redis read its clock at some point between the request and the response. Clamp the offset
        # to that range, so that a slow round trip doesn't disturb an accurate offset.
        self._offset_ms = max(self._offset_ms, now_ms - responded_ms)
        self._offset_ms = min(self._offset_ms, now_ms - asked_ms)
        self._wall_offset_s = wall_offset_s
        self.started_ms = self.started_ms or self.now_ms()

    async def sync_after_sleep(self) -> None:
        """Synchronize if the machine may have slept since the last sync. Otherwise do no I/O.

        The monotonic clock stops during sleep, so the wall clock gains on it. Redis is asked for
        the time, because a correction of the local wall clock looks the same.
        """
        if _read_wall_offset_s() - self._wall_offset_s > 1:
            await self.sync()

    def now_ms(self) -> int:
        """Return the monotonic queue time, for durations and deadlines. Does no I/O."""
        return max(int(time.monotonic() * 1000 + self._offset_ms), self._earliest_ms)

    def calendar_ms(self) -> int:
        """Return the Unix time on the Redis server, for dates and display. Does no I/O."""
        return self.to_calendar(self.now_ms())

    def to_calendar(self, time_ms: int) -> int:
        """Convert a ``now_ms`` timestamp to a ``calendar_ms`` timestamp."""
        return time_ms - self.ahead_ms

    def from_calendar(self, calendar_ms: int) -> int:
        """Convert a ``calendar_ms`` timestamp to a ``now_ms`` timestamp."""
        return calendar_ms + self.ahead_ms

    def to_round_time(self, round_: Round, time_ms: int) -> int:
        """Convert a ``now_ms`` timestamp for comparison with the round deadline.

        Daily puzzle deadlines use ``calendar_ms``, while regular rounds use ``now_ms``.
        """
        return self.to_calendar(time_ms) if round_.is_daily else time_ms


def _read_wall_offset_s() -> float:
    return time.time() - time.monotonic()
