"""Keeps the bot from repeating a hint in a chat."""

from typing import Final

from engine.game.days import DAY_MS
from engine.lanes import write_even_if_full
from engine.service.core.context import Services

_INTERVAL_MS: Final = 7 * DAY_MS


async def claim_hint(services: Services, key: str, occasion_id: str) -> bool:
    """Return whether a hint may be shown, which is at most once a week per Redis key.

    A retry with the same ``occasion_id`` returns True again.
    """
    options = ("NX", "GET", "PX", _INTERVAL_MS)
    holder = await write_even_if_full(services.redis, "SET", key, occasion_id, *options)
    return holder in {None, occasion_id.encode()}
