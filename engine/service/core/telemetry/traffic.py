"""Counts the updates of each chat or topic, so that operators can see who is flooding.

The counts are keyed by location, because dropped updates are never matched with a room.
"""

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from engine import ids

MAX_REPORTED: Final = 2_000
"""A heartbeat lists this many of the busiest locations."""
_WINDOW_BEATS: Final = 2
_WINDOW_MS: Final = 10_000
"""Rates cover this time, so that the end of a flood shows soon."""
_GENERAL_TOPIC_ID: Final = 1

Location = tuple[int, int]
"""A Telegram chat ID and a thread ID, like ``ChatLocation.key``."""
ReportedTraffic = list[tuple[str, int, int, int]]
"""Rows of branded chat ID, thread ID, updates per minute and dropped updates per minute."""


def find_thread_id(message: Mapping[str, Any]) -> int:
    """Return the forum topic of a Telegram message, or 0 for none or the General topic."""
    thread_id: int = message.get("message_thread_id", 0)  # also set for replies outside forums
    is_in_topic = message.get("is_topic_message") and thread_id != _GENERAL_TOPIC_ID
    return thread_id if is_in_topic else 0


def locate_update(update: Mapping[str, Any]) -> Location | None:
    """Return where a raw or sanitized update comes from, or None if it names no chat."""
    try:
        content = update.get("message") or update.get("callback_query", {}).get("message")
        content = content or update.get("chat_member") or update["my_chat_member"]
        return int(content["chat"]["id"]), int(find_thread_id(content))
    except AttributeError, KeyError, TypeError, ValueError:
        return None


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
