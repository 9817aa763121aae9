"""Detects that polling can't keep up with the updates that wait at Telegram. Performs no I/O."""

from typing import Final

_BURST: Final = 2_000
_RECOVERY_MS: Final = 8_000
_FRESH_MS: Final = 1_300
"""The maximum age of a fresh message: 300 ms, plus 1 s because dates are rounded down."""
_CATCH_UP_SPEED: Final = 2
_CATCH_UP_SLACK_MS: Final = 2_000
"""How far polling may fall short of that speed, because dates advance in whole seconds."""
MAX_GAP_MS: Final = 15_000
"""After this long without a poll, another process may have caught up in the meantime."""


class OverloadDetector:
    """Decides when an overload starts and ends.

    It starts once consecutive full polls have returned more than ``_BURST`` updates, unless the
    messages are fresh, or are being fetched ``_CATCH_UP_SPEED`` times as fast as they were sent.

    It ends after ``_RECOVERY_MS`` without two full polls in a row. A single full poll doesn't
    prolong it, because a loaded bot that keeps up has those too.

    Attributes:
        behind_ms: For how long every poll has been full. This is an upper bound on the delay at
            Telegram, except for updates that were sent while the bot wasn't polling.
    """

    def __init__(self) -> None:
        self.behind_ms = 0
        self._updates_in_full_polls = 0
        self._polled_ms = 0
        self._overload_ends_ms = 0
        self._target_ms = 0
        """The message date that polling would have reached at ``_CATCH_UP_SPEED``."""

    @property
    def is_overloaded(self) -> bool:
        return self._polled_ms < self._overload_ends_ms

    def record_poll(self, now_ms: int, *, updates: int, is_full: bool, sent_ms: int | None) -> None:
        """Record a poll. ``sent_ms`` is the date of its last message, or None if it has none."""
        elapsed_ms = max(now_ms - self._polled_ms, 0)
        self._polled_ms = now_ms
        if not is_full or elapsed_ms > MAX_GAP_MS:
            self._updates_in_full_polls = 0
            self.behind_ms = 0
        is_full_again = self._updates_in_full_polls > 0
        if is_full_again:
            self.behind_ms += elapsed_ms
        if is_full:
            self._updates_in_full_polls += updates
        is_delayed = True  # unless a message date shows otherwise
        if sent_ms is not None:
            self._advance_target(sent_ms, elapsed_ms)
            is_delayed = not self._is_keeping_up(sent_ms)
        starts = self._updates_in_full_polls > _BURST and is_delayed
        continues = self.is_overloaded and is_full_again
        if starts or continues:
            self._overload_ends_ms = now_ms + _RECOVERY_MS

    def _advance_target(self, sent_ms: int, elapsed_ms: int) -> None:
        if self.behind_ms:
            self._target_ms = max(self._target_ms + _CATCH_UP_SPEED * elapsed_ms, sent_ms)
        else:  # a new backlog starts with its slack used up, so it must show that it is shrinking
            self._target_ms = sent_ms + _CATCH_UP_SLACK_MS

    def _is_keeping_up(self, sent_ms: int) -> bool:
        """Return whether a message date shows that the delay is short, or is shrinking fast."""
        is_catching_up = self._target_ms - sent_ms < _CATCH_UP_SLACK_MS
        is_fresh = 0 <= self._polled_ms - sent_ms < _FRESH_MS  # a future date shows nothing
        return is_fresh or is_catching_up
