"""Counts the updates of each chat or topic, so that operators can see who is flooding.

The counts are keyed by location, because dropped updates are never matched with a room.
"""

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from engine import ids
from engine.service.core.raw_updates import Location, locate_update

MAX_REPORTED: Final = 2_000
"""A heartbeat lists this many of the busiest locations."""
_WINDOW_BEATS: Final = 2
_WINDOW_MS: Final = 10_000
"""Rates cover this time, so that the end of a flood shows soon."""

ReportedTraffic = list[tuple[str, int, int, int]]
"""Rows of branded chat ID, thread ID, updates per minute and dropped updates per minute."""


class _Beat(NamedTuple):
    started_ms: int
    updates: Counter[Location | None]
    dropped: Counter[Location | None]


class TrafficMeter:
    """The traffic of one process. Counting does no I/O.

    Attributes:
        updates: The updates received since the last heartbeat.
        dropped: Those of them that were dropped or rejected.
    """

    def __init__(self) -> None:
        self.updates = Counter[Location | None]()
        self.dropped = Counter[Location | None]()
        self._started_ms: int | None = None
        self._beats = deque[_Beat](maxlen=_WINDOW_BEATS)

    def count_received(self, updates: Iterable[Mapping[str, Any]]) -> None:
        """Count new updates."""
        self.updates.update(map(locate_update, updates))

    def count_dropped(self, updates: Iterable[Mapping[str, Any]]) -> None:
        """Count updates that were received, and then dropped or rejected."""
        self.dropped.update(map(locate_update, updates))

    def count_unread(self, updates: Iterable[Mapping[str, Any]]) -> None:
        """Count new updates that are dropped on arrival."""
        locations = list(map(locate_update, updates))
        self.updates.update(locations)
        self.dropped.update(locations)

    def advance(self, now_ms: int) -> ReportedTraffic:
        """Start the next heartbeat interval, and return the recent rates."""
        self._beats.append(_Beat(self._started_ms or now_ms, self.updates, self.dropped))
        self._started_ms = now_ms
        self.updates = Counter()
        self.dropped = Counter()
        updates = sum((beat.updates for beat in self._beats), Counter[Location | None]())
        dropped = sum((beat.dropped for beat in self._beats), Counter[Location | None]())
        scale = 60_000 / max(now_ms - self._beats[0].started_ms, _WINDOW_MS)
        rows = []
        for location, count in updates.most_common(MAX_REPORTED):
            if location is not None:
                tg_chat_id, thread_id = location
                rates = round(count * scale), round(min(dropped[location], count) * scale)
                rows.append((ids.brand(ids.INBOX, tg_chat_id), thread_id, *rates))
        return rows


class Traffic(NamedTuple):
    """Updates per minute by location, and how many of them were dropped or rejected."""

    updates: Counter[Location]
    dropped: Counter[Location]


def sum_traffic(rows: ReportedTraffic) -> Traffic:
    """Add up the rows of several heartbeats."""
    traffic = Traffic(Counter(), Counter())
    for chat, thread_id, updates, dropped in rows:
        location = ids.unbrand(chat), thread_id
        traffic.updates[location] += updates
        traffic.dropped[location] += dropped
    return traffic
