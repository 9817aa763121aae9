"""Keeps guesses, /newgame, /pause and /resume in Telegram's order, although they use three queues.

Each such update is stamped with an increasing ID on receipt, which a guess keeps as its job ID. A
win or a pause then waits while an update with a lower stamp is queued. Nothing else is stored, so
an update that is drained or rejected can't block anything.
"""

import json
from collections.abc import Sequence
from typing import Final, NamedTuple

from engine.lanes import State
from engine.service.core.context import Services

STAMP: Final = "stamp"
"""Custom update field for ``Request.stamp``."""
SENT: Final = "sent_ms"
"""Custom update field for ``Request.sent_ms``."""
FLOOD_DEPTH: Final = 100
"""A longer backlog counts as a flood, which is only waited for briefly."""
FLOOD_WAIT_MS: Final = 400
RECHECK_MS: Final = 20
MAX_OUTAGE_MS: Final = 55 * 60_000
"""How long the end of a round waits for a bot process to return."""


class QueuedUpdate(NamedTuple):
    """The custom fields of a queued update. Both are None if its order doesn't matter."""

    stamp: str | None
    sent_ms: int | None

    def is_before(self, stamp: str) -> bool:
        """Return whether this update must be handled before the one with ``stamp``."""
        return self.stamp is not None and self.stamp < stamp


async def should_wait(
    services: Services, group: str, stamp: str, *, waited_ms: int, max_wait_ms: int
) -> bool:
    """Return whether to wait, because a group of the update queue may hold an earlier update.

    During a flood, ``FLOOD_WAIT_MS`` applies instead of ``max_wait_ms``.
    """
    depth = await services.updates.of(group).inspector.depth(group)
    if depth.total > FLOOD_DEPTH:
        return waited_ms < FLOOD_WAIT_MS
    if not depth.total or waited_ms >= max_wait_ms:
        return False
    queued = await read_queued_updates(services, group, FLOOD_DEPTH)
    if len(queued) < depth.waiting + depth.in_flight:  # one may have changed state meanwhile
        return True
    return any(each.is_before(stamp) for each in queued)


async def read_queued_updates(
    services: Services,
    group: str,
    count: int,
    *,
    states: Sequence[State] = (State.WAITING, State.IN_FLIGHT),
) -> list[QueuedUpdate]:
    """Read a group's first ``count`` updates in each of the ``states``."""
    inspector = services.updates.of(group).inspector
    queued = {}
    for state in states:
        for job in await inspector.browse(state, group, count):
            queued[job.id] = _parse_update(job.payload)
    return list(queued.values())


def _parse_update(payload: bytes) -> QueuedUpdate:
    update = json.loads(payload)
    content = update.get("message") or update.get("callback_query", {})
    return QueuedUpdate(content.get(STAMP), content.get(SENT))
