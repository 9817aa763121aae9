"""Estimates when the updates that piled up behind failed webhook posts have all arrived.

Telegram's count of pending updates can't show this, because on a busy bot it is never zero.
"""

import math
from collections.abc import Sequence
from typing import Final

from cachetools import TTLCache

from bot.telegram.client.api import Json
from engine.service.core.raw_updates import find_sender_id
from engine.service.core.timing.clock import QueueClock

TRANSIT_MS: Final = 3_000
"""How long a post may be on its way, including one retry."""
_MIN_DRAIN_MS: Final = 10_000
"""How long the presses of many players may wait for a connection."""


class Backlog:
    """Lasts for ``_MIN_DRAIN_MS`` after posts get through freely, and then while presses continue.

    Telegram posts each player's presses one at a time. So a player who has been pressing without a
    pause since then may still be behind.
    """

    def __init__(self, clock: QueueClock) -> None:
        self._clock = clock
        self._flowing_ms: int | None = 0
        """Since when posts get through freely, or None if none has since the last failure."""
        self._tg_player_ids = TTLCache[int | None, None](math.inf, TRANSIT_MS, clock.now_ms)

    @property
    def is_drained(self) -> bool:
        """Whether everything that was sent before the last failure has probably arrived."""
        if self._flowing_ms is None or self._tg_player_ids:
            return False
        return self._clock.now_ms() >= self._flowing_ms + _MIN_DRAIN_MS

    def record_failure(self) -> None:
        """Record that a post has failed. The backlog drains from the next one that gets through."""
        self._flowing_ms = None

    def record_stored(self, updates: Sequence[Json], *, is_congested: bool) -> None:
        """Record that posts got through. ``is_congested`` means that all connections are busy."""
        now_ms = self._clock.now_ms()
        if self._flowing_ms is None or is_congested:
            self._flowing_ms = now_ms
        has_just_resumed = now_ms < self._flowing_ms + TRANSIT_MS
        for update in updates:
            if press := update.get("callback_query"):
                tg_player_id = find_sender_id(press)
                if has_just_resumed or tg_player_id in self._tg_player_ids:
                    self._tg_player_ids[tg_player_id] = None
