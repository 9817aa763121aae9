"""Keeps /pause and /resume in order with the guesses and /newgame commands around them.

They are in different groups of the update queue, which are handled concurrently.
"""

from collections.abc import Container, Sequence
from typing import Final

from cachetools import LRUCache

from bot.telegram.inbound.parsing.envelopes import FOLLOWS_PAUSE, RECEIVED, Envelope
from engine.lanes import State
from engine.service.core import ordering, updates
from engine.service.core.context import Services

_MAX_LEASE_WAIT_MS: Final = 6_000
"""How long a pause waits for another process, which covers its lease if it has crashed."""
_MAX_FOLLOWER_WAIT_MS: Final = 10_000
"""How long an update waits for an earlier pause. This must outlast the wait of that pause."""


class PauseOrder:
    """Decides which updates of a batch must wait for the other group of their chat.

    ``running_groups`` are the groups whose batches this process is handling at the moment.
    """

    def __init__(self, services: Services, running_groups: Container[str]) -> None:
        self._services = services
        self._running_groups = running_groups
        self._waiting_since_ms = LRUCache[str, int](10_000)
        """When each group began to wait, so that an outage before then doesn't use up the wait.

        All updates that were queued at that time share one wait.
        """

    async def count_ready(self, group: str, envelopes: Sequence[Envelope]) -> int:
        """Count the leading updates that can be handled now. Usually does no I/O."""
        now_ms = self._services.clock.now_ms()
        for index, envelope in enumerate(envelopes):
            if _may_overtake(envelope) and await self._should_wait(group, envelope, now_ms):
                return index
        return len(envelopes)

    async def _should_wait(self, group: str, envelope: Envelope, now_ms: int) -> bool:
        stamp = envelope.content[ordering.STAMP]
        received_ms = envelope.content[RECEIVED]
        waited_ms = now_ms - received_ms
        since_ms = self._waiting_since_ms.get(group, 0)
        if since_ms < received_ms:  # this is the first attempt to handle the update
            since_ms = now_ms
        if updates.is_urgent(group):
            # A pause waits only briefly, so that slow handlers can't keep an admin from acting.
            other_group = updates.group_of_chat(envelope.tg_chat_id)
            timeout_ms = ordering.FLOOD_WAIT_MS
            if waited_ms < _MAX_LEASE_WAIT_MS and await self._is_leased_elsewhere(
                other_group, stamp
            ):
                # That process may have crashed, so restart the timeout until its lease expires.
                since_ms = now_ms
        else:
            other_group = updates.urgent_group_of_chat(envelope.tg_chat_id)
            timeout_ms = _MAX_FOLLOWER_WAIT_MS
        self._waiting_since_ms[group] = since_ms
        deadline_ms = since_ms + timeout_ms
        return await ordering.should_wait(
            self._services,
            other_group,
            stamp,
            waited_ms=waited_ms,
            max_wait_ms=deadline_ms - received_ms,
        )

    async def _is_leased_elsewhere(self, group: str, stamp: str) -> bool:
        """Return whether another process has claimed an update that is earlier than ``stamp``."""
        if group in self._running_groups:
            return False
        claimed = await ordering.read_queued_updates(
            self._services, group, updates.BATCH, states=[State.IN_FLIGHT]
        )
        return any(each.is_before(stamp) for each in claimed)


def _may_overtake(envelope: Envelope) -> bool:
    content = envelope.content
    return ordering.STAMP in content and (FOLLOWS_PAUSE in content or envelope.changes_pause)
