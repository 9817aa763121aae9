"""Tracks the time up to which the bot has received all updates from Telegram.

A round or a timed pause only ends once this watermark has passed its time, because guesses and
commands that were sent earlier may still be pending at Telegram.
"""

import math
from typing import Final

from engine import redis_keys
from engine.game.days import DAY_MS
from engine.lanes import write_even_if_full
from engine.service.core.context import Services
from engine.store import pauses, rounds

_MAX_CATCH_UP_MS: Final = 15_000
"""A backlog that doesn't shrink for this long is a flood, which must not keep every round open."""
_SAVE_INTERVAL_MS: Final = 1_000


class Watermark:
    """Advances the watermark for a process that receives updates.

    Attributes:
        caught_up_ms: When this process last found no update pending, or 0.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self.caught_up_ms = 0
        self._behind_since_ms: int | None = None
        self._smallest_backlog = math.inf
        self._recorded_ms = 0
        self._saved_ms = 0

    async def start(self) -> None:
        """Make rounds wait for the first updates, even if Redis has no watermark yet."""
        await write_even_if_full(self._services.redis, "SET", redis_keys.WATERMARK, 0, "NX")

    def record(self, at_ms: int, *, is_caught_up: bool) -> None:
        """Record a response from Telegram, once its updates are stored. Doesn't block.

        ``at_ms`` is when it arrived, as a ``QueueClock.now_ms`` timestamp. Set ``is_caught_up`` if
        no more updates were pending.
        """
        follows_outage = at_ms - self._recorded_ms > _MAX_CATCH_UP_MS
        self._recorded_ms = at_ms
        if is_caught_up:
            self.caught_up_ms = at_ms
            self._behind_since_ms = None
        elif self._behind_since_ms is None or follows_outage:
            self._behind_since_ms = at_ms
            self._smallest_backlog = math.inf
        if self._behind_since_ms is not None and at_ms < self._behind_since_ms + _MAX_CATCH_UP_MS:
            return
        if abs(at_ms - self._saved_ms) >= _SAVE_INTERVAL_MS:
            self._saved_ms = at_ms
            self._services.background.spawn(self._save(at_ms))

    def record_backlog(self, pending: int) -> None:
        """Record how many updates Telegram holds. The watermark waits while they get fewer."""
        if self._behind_since_ms is not None and pending < self._smallest_backlog:
            self._smallest_backlog = pending
            self._behind_since_ms = self._recorded_ms

    async def _save(self, at_ms: int) -> None:
        """Save the watermark if a round or pause waits for it. An idle bot then spares the disk."""
        async with self._services.database.reading() as sql:
            due = await rounds.find_due(sql, at_ms, limit=1)
            if not due and not await pauses.find_due(sql, at_ms, limit=1):
                return
        await write_even_if_full(self._services.redis, "SET", redis_keys.WATERMARK, at_ms)


async def read_watermark_ms(services: Services) -> int:
    """Return the watermark, or the current time if no bot process has used this Redis yet.

    It is at most a day old, because Telegram keeps no update for longer.
    """
    saved = await services.redis.get(redis_keys.WATERMARK)
    now_ms = services.clock.now_ms()
    return now_ms if saved is None else max(int(saved), now_ms - DAY_MS)
