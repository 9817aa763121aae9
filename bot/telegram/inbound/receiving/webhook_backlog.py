"""Estimates whether button presses that piled up during a webhook outage are still arriving.

A press has no date, and Telegram's count of pending updates is never zero on a busy bot. But
Telegram delivers each player's presses one at a time, so a backlog shows as a run of presses
without a pause.
"""

import math
from collections.abc import Sequence
from typing import Final

from cachetools import TTLCache

from bot.telegram.client.api import Json
from engine.service.core.raw_updates import find_sender_id
from engine.service.core.timing.clock import QueueClock

CONNECTIONS: Final = 100
TRANSIT_MS: Final = 3_000
"""How long an HTTP request from Telegram may take to arrive, including one retry."""


class PressBacklog:
    """Follows each player's run of presses. A pause of ``TRANSIT_MS`` ends a run."""

    def __init__(self, clock: QueueClock) -> None:
        self._clock = clock
        self._run_starts_ms = TTLCache[int | None, int](math.inf, TRANSIT_MS, clock.now_ms)
        """When each current run began, by Telegram user ID."""
        self._crowded_ms = 0
        """When presses last had to wait for a connection, which interrupts their runs."""

    def record_stored(self, updates: Sequence[Json], late_chat_count: int) -> None:
        """Record that HTTP requests have delivered these updates.

        Each chat whose messages are late also occupies one of Telegram's connections.
        """
        now_ms = self._clock.now_ms()
        starts_ms = self._run_starts_ms
        for update in updates:
            if press := update.get("callback_query"):
                tg_user_id = find_sender_id(press)
                starts_ms[tg_user_id] = starts_ms.get(tg_user_id, now_ms)
        if len(starts_ms) + late_chat_count >= CONNECTIONS:
            self._crowded_ms = now_ms

    def may_remain(self, resumed_ms: int) -> bool:
        """Return whether presses from before delivery resumed at ``resumed_ms`` may be pending."""
        latest_start_ms = max(resumed_ms, self._crowded_ms) + TRANSIT_MS
        if self._clock.now_ms() < latest_start_ms:
            return True
        starts_ms = self._run_starts_ms  # an entry may expire while we iterate
        return any(starts_ms.get(each, math.inf) < latest_start_ms for each in starts_ms)
