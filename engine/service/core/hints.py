"""Keeps the bot from repeating a hint in a chat."""

from typing import Final

from engine.game.days import DAY_MS
from engine.lanes import write_even_if_full
from engine.service.core.context import Services

_INTERVAL_MS: Final = 7 * DAY_MS


async def claim_hint(services: Services, key: str) -> bool:
    """Return True at most once a week for a Redis key."""
    return bool(await write_even_if_full(services.redis, "SET", key, 1, "NX", "PX", _INTERVAL_MS))
