"""Telegram's rate limits for messages and edits.

https://core.telegram.org/bots/faq#my-bot-is-hitting-limits-how-do-i-avoid-this
"""

import asyncio
import time
from collections import defaultdict, deque
from enum import Enum, auto
from math import ceil
from typing import Final

from testbed.fake_telegram.chats import Chat
from testbed.fake_telegram.errors import ApiError

_GROUP_LIMIT: Final = (20, 60_000)
"""Calls per sliding window of 60 seconds."""
_PRIVATE_LIMIT: Final = (3, 2_800)
"""One call per second with short bursts, allowing for 200 ms of network jitter."""
_BAN_MS: Final = 10_000
_MAX_HOLD_MS: Final = 8_000
_IN_FLIGHT_MS: Final = 50
"""Grace period for calls that were already in flight when a 429 was sent."""


class GlobalLimit(Enum):
    """How calls over the global rate limit are handled. Telegram's real behaviour is unknown."""

    NONE = auto()
    REFUSE = auto()
    """Reject the call with HTTP 429."""
    BAN = auto()
    """All calls get a 429 for ten seconds."""
    HOLD = auto()
    """Delay the call by up to 8 s without a 429, like the official Bot API server."""


class RateLimits:
    """Enforces rate limits, and records violations of a chat's limit or of a ``retry_after``.

    Args:
        problems: receives one line per violation.
        is_unlimited: don't enforce the limits of each chat.

    Attributes:
        global_limit, global_rate: may be changed at any time. The rate is in calls a second.
        holds_slow_mode: hold a message that slow mode delays by up to 8 s, instead of refusing it.
    """

    def __init__(self, problems: list[str], *, is_unlimited: bool) -> None:
        self.global_limit = GlobalLimit.NONE
        self.global_rate = 30
        self.holds_slow_mode = False
        self._problems = problems
        self.is_unlimited = is_unlimited
        self._calls: defaultdict[int, deque[int]] = defaultdict(deque)
        self._global_calls = deque[int](maxlen=1_000)
        self._banned_until_ms = 0
        self._next_messages_ms: dict[int, int] = {}
        self._holds: dict[int, tuple[int, int]] = {}

    def refuse(self, chat_id: int, retry_after_s: int) -> ApiError:
        """Return a 429 error, and block messages and edits in the chat until it expires."""
        now_ms = _now_ms()
        self._holds[chat_id] = now_ms, now_ms + retry_after_s * 1_000
        return _too_many_requests(retry_after_s)

    async def count(self, chat: Chat, *, is_edit: bool) -> None:
        """Count a message or an edit.

        Raises:
            ApiError: the call exceeds a limit, or an earlier 429 has not expired.
        """
        self._check_earlier_429(chat)
        if self.global_limit is not GlobalLimit.NONE:
            await self._count_globally(chat)
        if not is_edit:
            await self._count_in_slow_mode(chat)
        if not self.is_unlimited:
            self._count_in_chat(chat)

    def _check_earlier_429(self, chat: Chat) -> None:
        now_ms = _now_ms()
        began_ms, until_ms = self._holds.get(chat.id, (0, 0))
        if now_ms >= until_ms:
            return
        if began_ms + _IN_FLIGHT_MS <= now_ms < until_ms - _IN_FLIGHT_MS:
            self._problems.append(
                f"{chat.title}: a call {until_ms - now_ms} ms before the end of a 429"
            )
        raise _too_many_requests(ceil((until_ms - now_ms) / 1_000))

    async def _count_globally(self, chat: Chat) -> None:
        now_ms = _now_ms()
        if now_ms < self._banned_until_ms:
            raise self._refuse_until(chat, self._banned_until_ms)
        allowed_ms = now_ms
        if len(self._global_calls) >= self.global_rate:
            allowed_ms = max(now_ms, self._global_calls[-self.global_rate] + 1_000)
        wait_ms = allowed_ms - now_ms
        if wait_ms and self.global_limit is GlobalLimit.BAN:
            self._banned_until_ms = now_ms + _BAN_MS
            raise self._refuse_until(chat, self._banned_until_ms)
        max_wait_ms = _MAX_HOLD_MS if self.global_limit is GlobalLimit.HOLD else 0
        if wait_ms > max_wait_ms:
            raise self._refuse_until(chat, allowed_ms)
        self._global_calls.append(allowed_ms)
        await asyncio.sleep(wait_ms / 1_000)

    async def _count_in_slow_mode(self, chat: Chat) -> None:
        is_admin = chat.members[chat.telegram.bot.id].status == "administrator"
        if not chat.slow_mode_s or is_admin:
            return
        now_ms = _now_ms()
        allowed_ms = max(now_ms, self._next_messages_ms.get(chat.id, 0))
        max_wait_ms = _MAX_HOLD_MS if self.holds_slow_mode else 0
        if allowed_ms - now_ms > max_wait_ms:
            raise self._refuse_until(chat, allowed_ms)
        self._next_messages_ms[chat.id] = allowed_ms + chat.slow_mode_s * 1_000
        await asyncio.sleep((allowed_ms - now_ms) / 1_000)

    def _count_in_chat(self, chat: Chat) -> None:
        now_ms = _now_ms()
        limit, window_ms = _PRIVATE_LIMIT if chat.kind == "private" else _GROUP_LIMIT
        calls = self._calls[chat.id]
        while calls and calls[0] <= now_ms - window_ms:
            calls.popleft()
        if len(calls) >= limit:
            self._problems.append(f"{chat.title}: over {limit} calls in {window_ms} ms")
            raise self._refuse_until(chat, calls[0] + window_ms)
        calls.append(now_ms)

    def _refuse_until(self, chat: Chat, allowed_ms: int) -> ApiError:
        retry_after_s = ceil((allowed_ms - _now_ms()) / 1_000)
        return self.refuse(chat.id, max(retry_after_s, 1))


def _now_ms() -> int:
    return time.monotonic_ns() // 1_000_000


def _too_many_requests(retry_after_s: int) -> ApiError:
    return ApiError(
        429, f"Too Many Requests: retry after {retry_after_s}", retry_after=retry_after_s
    )
