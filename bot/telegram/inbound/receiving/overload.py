"""Detects that polling can't keep up with the updates that wait at Telegram. Performs no I/O."""

from typing import Final, NamedTuple

_BURST: Final = 2_000
_RECOVERY_MS: Final = 8_000
_SHORT_BACKLOG: Final = 300
"""Polls are full with this many pending updates, but these wait for only three round trips."""
MAX_GAP_MS: Final = 15_000
"""After this long without a poll, another process may have caught up in the meantime."""


class _Backlog(NamedTuple):
    """A count of the pending updates at Telegram.

    The other fields say how many updates consecutive full polls had returned when the count was
    requested, and when its response arrived.
    """

    pending: int
    fetched_before: int
    fetched_after: int


class OverloadDetector:
    """Decides when an overload starts and ends.

    An overload starts once consecutive full polls have returned more than ``_BURST`` updates. It
    doesn't start if Telegram reports a short backlog, or a backlog that shrinks by at least half of
    what is fetched. The decision waits while a request for the backlog size is in flight. If that
    request fails, we assume a flood.

    The overload ends after ``_RECOVERY_MS`` without two full polls in a row. A single full poll
    doesn't prolong it, because a busy bot that keeps up also gets an occasional full poll.

    Attributes:
        behind_ms: For how long every poll has been full. This is an upper bound on the delay at
            Telegram, except for updates that were sent while the bot wasn't polling.
        full_polls: How many polls in a row have been full.
    """

    def __init__(self) -> None:
        self.behind_ms = 0
        self.full_polls = 0
        self._fetched = 0
        self._fetched_at_count: int | None = None
        """None unless a request for the backlog size is in flight."""
        self._first: _Backlog | None = None
        self._latest: _Backlog | None = None
        self._polled_ms = 0
        self._overload_ends_ms = 0

    @property
    def is_overloaded(self) -> bool:
        """Whether excess updates of the latest poll should be shed."""
        return self._polled_ms < self._overload_ends_ms

    def record_poll(self, now_ms: int, *, updates: int, is_full: bool) -> None:
        """Record a poll, with the number of updates that it returned for the first time."""
        elapsed_ms = max(now_ms - self._polled_ms, 0)
        self._polled_ms = now_ms
        if not is_full or elapsed_ms > MAX_GAP_MS:
            self.behind_ms = self.full_polls = self._fetched = 0
            self._first = self._latest = None
        if not is_full:
            return
        is_full_again = self.full_polls > 0
        if is_full_again:
            self.behind_ms += elapsed_ms
        self.full_polls += 1
        self._fetched += updates
        starts = self._fetched > _BURST and not self._is_catching_up()
        continues = self.is_overloaded and is_full_again
        if starts or continues:
            self._overload_ends_ms = now_ms + _RECOVERY_MS

    def try_start_count(self) -> bool:
        """Return whether to ask Telegram for its backlog. If so, call ``end_count`` afterwards."""
        if self._fetched_at_count is not None:
            return False
        self._fetched_at_count = self._fetched
        return True

    def end_count(self) -> None:
        """Record that the request for the backlog has succeeded or failed."""
        self._fetched_at_count = None

    def record_backlog(self, pending: int) -> None:
        """Record how many updates Telegram holds."""
        if self.full_polls:
            fetched_before = min(self._fetched_at_count or self._fetched, self._fetched)
            self._latest = _Backlog(pending, fetched_before, self._fetched)
            self._first = self._first or self._latest

    def _is_catching_up(self) -> bool:
        first = self._first
        latest = self._latest
        if first is None or latest is None or self._fetched - latest.fetched_after > _BURST:
            return self._fetched_at_count is not None
        shrunk_by = first.pending - latest.pending
        fetched = latest.fetched_before - first.fetched_after  # at least this many
        return shrunk_by >= fetched / 2 or latest.pending < _SHORT_BACKLOG
