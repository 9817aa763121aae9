"""Measures how fast chats and senders send updates, in bounded memory.

Unlike throttled-py, these classes let the caller supply the timestamps.
"""

import math
from collections.abc import Hashable
from dataclasses import dataclass
from typing import Final

from cachetools import LRUCache

MAX_KEYS: Final = 10_000
_WINDOW_MS: Final = 10_000
_FIRST_INTERVAL_MS: Final = 1_000
"""Message dates are whole seconds, so the first message of a sender is assumed to cover one."""
_NEWCOMER_RATE: Final = 0.25
"""The rate assumed for an unknown sender, so that known, slower players are admitted first."""


@dataclass(slots=True)
class RateMeter:
    """An exponential moving average of the rate of one sender, over about ten seconds.

    It restarts after a longer silence, so only the first text of a burst looks slow.
    """

    _count: float = 1
    _observed_ms: float = _FIRST_INTERVAL_MS
    _last_ms: int | None = None

    def record(self, time_ms: int) -> float:
        """Count an update, and return the rate of the earlier ones in updates per second."""
        if self._last_ms is None:
            self._last_ms = time_ms
            return _NEWCOMER_RATE
        elapsed_ms = time_ms - self._last_ms
        self._last_ms = max(self._last_ms, time_ms)
        if elapsed_ms > _WINDOW_MS:
            rate = self._count * 1_000 / elapsed_ms
            self._count = 1
            self._observed_ms = _FIRST_INTERVAL_MS
            return rate
        decay = math.exp(-max(elapsed_ms, 0) / _WINDOW_MS)
        self._observed_ms = self._observed_ms * decay + _WINDOW_MS * (1 - decay)
        earlier_count = self._count * decay
        self._count = earlier_count + 1
        return earlier_count * 1_000 / self._observed_ms


@dataclass(slots=True)
class _Bucket:
    tokens: float
    filled_ms: int


class TokenBuckets:
    """Per-key token buckets.

    With ``min_tokens``, a rejected request costs a token too, down to that number. A key then gets
    nothing until it slows down to the refill rate. Message dates have a resolution of one second,
    so for them use ``-per_second``, or each refill would admit a burst.
    """

    def __init__(self, *, per_second: int, burst: int, min_tokens: int | None = None) -> None:
        self._min_tokens = min_tokens
        self._per_second = per_second
        self._burst = burst
        self._buckets = LRUCache[Hashable, _Bucket](MAX_KEYS)

    def try_spend(self, key: Hashable, time_ms: int) -> bool:
        """Take a token from the bucket for ``key``. Return False if the bucket is empty."""
        bucket = self._buckets.get(key)
        if bucket is None:
            bucket = _Bucket(self._burst, time_ms)
            self._buckets[key] = bucket
        if time_ms > bucket.filled_ms:
            earned = (time_ms - bucket.filled_ms) * self._per_second / 1_000
            bucket.tokens = min(bucket.tokens + earned, self._burst)
            bucket.filled_ms = time_ms
        if bucket.tokens >= 1:
            bucket.tokens -= 1
            return True
        if self._min_tokens is not None:
            bucket.tokens = max(bucket.tokens - 1, self._min_tokens)
        return False
