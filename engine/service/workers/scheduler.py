"""Starts game nights and writes digests and reminders, at the hour that each chat has chosen.

Many chats are due in the same hour. Their messages are added to the outbox no faster than
Telegram's bulk notification limit, so that they don't tie up the workers and delay replies.
"""

import math
from collections.abc import Awaitable, Callable, Collection
from typing import Final, NamedTuple

import structlog
from cachetools import TTLCache

from engine import redis_keys
from engine.ids import ChatId
from engine.service.core.context import Services
from engine.service.core.errors import is_transient
from engine.service.core.timing.clock import QueueClock
from engine.service.daily.digests import find_due_digests, write_digest
from engine.service.play.nights.starting import find_due_schedules, start_scheduled
from engine.store import digests
from engine.store.nights import schedules
from engine.store.statements import Connection

STEP_MS: Final = 250
"""At most ``_BATCH_SIZE`` events run per this interval, across all workers."""
_BATCH_SIZE: Final = 5
_RETRY_MS: Final = 30_000
_MAX_WAITING_CHATS: Final = 32
"""Backpressure threshold: events are delayed while more chats than this await delivery.

Rate-limited chats are excluded, because otherwise a few of them would block all events.
"""
_POSTPONED_MS: Final = 5_000
"""Messages due within this time count towards backpressure, so postponed ones are included."""

_log = structlog.get_logger(__name__)


class _Event(NamedTuple):
    """A recurring event. Both ``run`` and ``skip`` schedule its next occurrence in a chat."""

    name: str
    find_due: Callable[[Services, int, Collection[ChatId]], Awaitable[list[ChatId]]]
    run: Callable[[Services, ChatId], Awaitable[None]]
    skip: Callable[[Connection, ChatId, int], Awaitable[object]]


_EVENTS: Final = (
    _Event("game_night", find_due_schedules, start_scheduled, schedules.schedule_next),
    _Event("digest", find_due_digests, write_digest, digests.take_due),
)
"""Game nights go first, because a night that is too late is skipped."""


class Scheduler:
    """Runs due events, but each in one chat at most once per ``_RETRY_MS``.

    An event that stays due, because of a lock or a bug, therefore can't keep filling the batch.
    """

    def __init__(self, clock: QueueClock) -> None:
        self._recent_ids = {
            event: TTLCache[ChatId, None](math.inf, _RETRY_MS, timer=clock.now_ms)
            for event in _EVENTS
        }

    async def run_due_events(self, services: Services) -> bool:
        """Run a batch of due events unless throttled. Return whether any were due."""
        due: list[tuple[_Event, ChatId]] = []
        for event, recent_ids in self._recent_ids.items():
            if free := _BATCH_SIZE - len(due):
                due += [(event, each) for each in await event.find_due(services, free, recent_ids)]
        if not due:
            return False
        has_lock = await services.redis.set(redis_keys.SCHEDULER_LOCK, b"", nx=True, px=STEP_MS)
        if has_lock and await _count_waiting_chats(services) <= _MAX_WAITING_CHATS:
            for event, chat_id in due:
                self._recent_ids[event][chat_id] = None
                async with services.contain_failure(f"{event.name}_postponed", chat_id=chat_id):
                    await _run_or_skip(services, event, chat_id)
        return True


async def _run_or_skip(services: Services, event: _Event, chat_id: ChatId) -> None:
    try:
        await event.run(services, chat_id)
    except Exception as error:
        if is_transient(error):
            raise
        _log.exception(f"{event.name}_failed", chat_id=chat_id)
        async with services.database.transaction() as sql:  # skip it to unblock other chats
            await event.skip(sql, chat_id, services.clock.calendar_ms())


async def _count_waiting_chats(services: Services) -> int:
    count = 0
    for lanes in services.messages.queues:
        count += await lanes.inspector.count_busy_groups()
        count += await lanes.inspector.count_due_jobs(_POSTPONED_MS)
    return count
