"""Keeps /pause and /resume in order with the guesses and /newgame commands around them.

They are in different groups of the update queue, which are handled concurrently.
"""

from collections.abc import Sequence
from typing import Final

from bot.telegram.inbound.parsing.envelopes import FOLLOWS_PAUSE, RECEIVED, Envelope
from engine.service.core import ordering, updates
from engine.service.core.context import Services

_MAX_FOLLOWER_WAIT_MS: Final = 10_000
"""How long an update waits for an earlier pause, which covers the lease of a crashed process."""


class PauseOrder:
    """Decides which updates of a batch must wait for the other group of their chat."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._first_batch_ms: int | None = None

    async def count_ready(self, group: str, envelopes: Sequence[Envelope]) -> int:
        """Count the leading updates that can be handled now. Usually does no I/O."""
        now_ms = self._services.clock.now_ms()
        self._first_batch_ms = self._first_batch_ms or now_ms
        for index, envelope in enumerate(envelopes):
            if not _may_overtake(envelope):
                continue
            since_ms = max(envelope.content[RECEIVED], self._first_batch_ms)  # skips a downtime
            if await self._should_wait(group, envelope, waited_ms=now_ms - since_ms):
                return index
        return len(envelopes)

    async def _should_wait(self, group: str, envelope: Envelope, waited_ms: int) -> bool:
        if updates.is_urgent(group):
            # A pause waits only briefly, because the updates that wait for it may be in the way.
            other_group = updates.group_of_chat(envelope.tg_chat_id)
            max_wait_ms = ordering.FLOOD_WAIT_MS
        else:
            other_group = updates.urgent_group_of_chat(envelope.tg_chat_id)
            max_wait_ms = _MAX_FOLLOWER_WAIT_MS
        stamp = envelope.content[ordering.STAMP]
        return await ordering.should_wait(
            self._services, other_group, stamp, waited_ms=waited_ms, max_wait_ms=max_wait_ms
        )


def _may_overtake(envelope: Envelope) -> bool:
    content = envelope.content
    return ordering.STAMP in content and (FOLLOWS_PAUSE in content or envelope.changes_pause)
