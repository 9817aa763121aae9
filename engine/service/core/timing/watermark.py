"""Shares the stream time with the workers: the time up to which all updates have been received.

A round, break or timed pause only ends, and a game night only starts, once this watermark has
passed its time, because guesses and commands sent earlier may still be pending at Telegram.
"""

from collections.abc import Collection
from typing import Final

from engine import redis_keys
from engine.game.days import DAY_MS, HOUR_MS
from engine.lanes import write_even_if_full
from engine.service.core.context import Services
from engine.store import breaks, game_nights, pauses, rounds

_SAVE_INTERVAL_MS: Final = 1_000


class Watermark:
    """Advances the watermark for a process that receives updates.

    Attributes:
        time_ms: The watermark that this process last recorded, or 0.
        caught_up_ms: When this process last found no update pending, or 0.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self.time_ms = 0
        self.caught_up_ms = 0
        self._saved_ms = 0

    async def start(self) -> None:
        """Make rounds wait for the first updates, even if Redis has no watermark yet."""
        await write_even_if_full(self._services.redis, "SET", redis_keys.WATERMARK, 0, "NX")

    def record(self, at_ms: int, *, is_caught_up: bool) -> None:
        """Record that the updates sent before ``at_ms`` are in their queues. Doesn't block.

        Set ``is_caught_up`` if Telegram held no others at that time.
        """
        self.time_ms = at_ms
        if is_caught_up:
            self.caught_up_ms = at_ms
        if abs(at_ms - self._saved_ms) >= _SAVE_INTERVAL_MS:
            self._saved_ms = at_ms
            self._services.background.spawn(self._save(at_ms))

    async def _save(self, at_ms: int) -> None:
        """Save the watermark if anything waits for it. An idle bot then spares the disk."""
        calendar_ms = self._services.clock.to_calendar(at_ms)
        async with self._services.database.reading() as sql:
            is_awaited = (
                await rounds.find_due(sql, at_ms, limit=1)
                or await pauses.find_due(sql, at_ms, limit=1)
                or await breaks.find_due(sql, at_ms, limit=1)
                or await game_nights.find_due(sql, calendar_ms, limit=1)
            )
        if is_awaited:
            await write_even_if_full(self._services.redis, "SET", redis_keys.WATERMARK, at_ms)


async def save_chat_watermark(services: Services, tg_chat_id: int, at_ms: int) -> None:
    """Hold a chat's watermark back, until the common one has passed the current time."""
    key = redis_keys.chat_watermark(tg_chat_id)
    value = f"{at_ms} {services.clock.now_ms()}"
    await write_even_if_full(services.redis, "SET", key, value, "PX", HOUR_MS)


async def read_watermarks_ms(services: Services, tg_chat_ids: Collection[int]) -> dict[int, int]:
    """Return the watermark of each chat, or the current time if no bot has used this Redis yet.

    It is at most a day old, because Telegram keeps no update for longer.
    """
    keys = map(redis_keys.chat_watermark, tg_chat_ids)
    common, *owns = await services.redis.mget(redis_keys.WATERMARK, *keys)
    now_ms = services.clock.now_ms()
    common_ms = now_ms if common is None else max(int(common), now_ms - DAY_MS)
    watermarks_ms = dict.fromkeys(tg_chat_ids, common_ms)
    for tg_chat_id, own in zip(tg_chat_ids, owns, strict=True):
        if own is not None:
            own_ms, saved_ms = map(int, own.split())
            if common_ms < saved_ms:
                watermarks_ms[tg_chat_id] = min(own_ms, common_ms)
    return watermarks_ms
