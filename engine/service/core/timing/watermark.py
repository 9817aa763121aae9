"""Shares the stream time with the workers: the time up to which all updates have been received.

The timers in ``workers/timers.py`` only act once this watermark has passed their time, because
guesses and commands sent earlier may still be pending at Telegram.
"""

from collections.abc import Awaitable, Callable, Collection
from typing import Final

from engine import redis_keys
from engine.game.days import DAY_MS, HOUR_MS
from engine.lanes import RedisClient, write_even_if_full
from engine.service.core.tasks import BackgroundTasks
from engine.service.core.timing.clock import QueueClock

GRACE_MS: Final = 2_000
"""Grace period after a deadline, so that updates received just in time can still be stored."""
_SAVE_INTERVAL_MS: Final = 1_000


class Watermark:
    """Advances the watermark for a process that receives updates.

    ``is_awaited`` tells whether any timer is due at a time.

    Attributes:
        time_ms: The watermark that this process last recorded, or 0.
        caught_up_ms: When this process last found no update pending, or 0.
    """

    def __init__(
        self,
        redis: RedisClient,
        background: BackgroundTasks,
        is_awaited: Callable[[int], Awaitable[bool]],
    ) -> None:
        self._redis = redis
        self._background = background
        self._is_awaited = is_awaited
        self.time_ms = 0
        self.caught_up_ms = 0
        self._saved_ms = 0

    async def start(self) -> None:
        """Make rounds wait for the first updates, even if Redis has no watermark yet."""
        await write_even_if_full(self._redis, "SET", redis_keys.WATERMARK, 0, "NX")

    def record(self, at_ms: int, *, is_caught_up: bool) -> None:
        """Record that the updates sent before ``at_ms`` are in their queues. Doesn't block.

        Set ``is_caught_up`` if Telegram held no others at that time.
        """
        self.time_ms = at_ms
        if is_caught_up:
            self.caught_up_ms = at_ms
        if abs(at_ms - self._saved_ms) >= _SAVE_INTERVAL_MS:
            self._saved_ms = at_ms
            self._background.spawn(self._save(at_ms))

    async def _save(self, at_ms: int) -> None:
        """Save the watermark only if a timer waits for it, so that an idle bot rarely writes."""
        if await self._is_awaited(at_ms):
            await write_even_if_full(self._redis, "SET", redis_keys.WATERMARK, at_ms)


async def save_chat_watermark(
    redis: RedisClient, clock: QueueClock, tg_chat_id: int, at_ms: int
) -> None:
    """Hold a chat's watermark back, until the common watermark has passed the current time."""
    key = redis_keys.chat_watermark(tg_chat_id)
    value = f"{at_ms} {clock.now_ms()}"
    await write_even_if_full(redis, "SET", key, value, "PX", HOUR_MS)


async def read_watermarks_ms(
    redis: RedisClient, clock: QueueClock, tg_chat_ids: Collection[int]
) -> dict[int, int]:
    """Return the watermark of each chat, or the current time if no bot has used this Redis yet.

    It is at most a day old, because Telegram keeps no update for longer.
    """
    keys = map(redis_keys.chat_watermark, tg_chat_ids)
    common, *owns = await redis.mget(redis_keys.WATERMARK, *keys)
    now_ms = clock.now_ms()
    common_ms = now_ms if common is None else max(int(common), now_ms - DAY_MS)
    watermarks_ms = dict.fromkeys(tg_chat_ids, common_ms)
    for tg_chat_id, own in zip(tg_chat_ids, owns, strict=True):
        if own is not None:
            own_ms, saved_ms = map(int, own.split())
            if common_ms < saved_ms:
                watermarks_ms[tg_chat_id] = min(own_ms, common_ms)
    return watermarks_ms
