"""Telegram's rate limits for messages and edits.

https://core.telegram.org/bots/faq#my-bot-is-hitting-limits-how-do-i-avoid-this
"""

from __future__ import annotations

import time
from collections import defaultdict, deque
from math import ceil
from typing import Final

from testbed.fake_telegram.chats import Chat
from testbed.fake_telegram.errors import ApiError

_GROUP_LIMIT: Final = (20, 60_000)
"""Calls per sliding window of 60 seconds."""
_PRIVATE_LIMIT: Final = (3, 2_800)
"""One call per second with short bursts, allowing for 200 ms of network jitter."""
_TOTAL_LIMIT: Final = (30, 1_000)
_IN_FLIGHT_MS: Final = 50
"""Grace period for calls that were already in flight when a 429 was sent."""


class RateLimits:
    """Enforces rate limits and records each violation.

    Args:
        problems: receives one line per violation.
        is_unlimited: enforce only the 429s that a test injects.
    """

    def __init__(self, problems: list[str], *, is_unlimited: bool) -> None:
        self._problems = problems
        self._is_unlimited = is_unlimited
        self._calls: defaultdict[int, deque[int]] = defaultdict(deque)
        self._holds: dict[int, tuple[int, int]] = {}

    def refuse(self, chat_id: int, retry_after_s: int) -> ApiError:
        """Return a 429 error, and block messages and edits in the chat until it expires."""
        now_ms = time.monotonic_ns() // 1_000_000
        self._holds[chat_id] = now_ms, now_ms + retry_after_s * 1_000
        return _too_many_requests(retry_after_s)

    def count(self, chat: Chat) -> None:
        """Count a message or an edit.

        Raises:
            ApiError: the call exceeds a limit, or an earlier 429 has not expired.
        """
        now_ms = time.monotonic_ns() // 1_000_000
        began_ms, until_ms = self._holds.get(chat.id, (0, 0))
        if now_ms < until_ms:
            if began_ms + _IN_FLIGHT_MS <= now_ms < until_ms - _IN_FLIGHT_MS:
                self._problems.append(
                    f"{chat.title}: a call {until_ms - now_ms} ms before the end of a 429"
                )
            raise _too_many_requests(ceil((until_ms - now_ms) / 1_000))
        if self._is_unlimited:
            return
        limits = {
            chat.id: _PRIVATE_LIMIT if chat.kind == "private" else _GROUP_LIMIT,
            0: _TOTAL_LIMIT,
        }
        for key, (limit, window_ms) in limits.items():
            calls = self._calls[key]
            while calls and calls[0] <= now_ms - window_ms:
                calls.popleft()
            if len(calls) >= limit:
                self._problems.append(
                    f"{chat.title if key else 'all chats'}: over {limit} calls in {window_ms} ms"
                )
                raise self.refuse(chat.id, ceil((calls[0] + window_ms - now_ms) / 1_000))
        for key in limits:
            self._calls[key].append(now_ms)


def _too_many_requests(retry_after_s: int) -> ApiError:
    return ApiError(
        429, f"Too Many Requests: retry after {retry_after_s}", retry_after=retry_after_s
    )
