"""Records fatal errors across restarts, so that a crash loop triggers only one alert.

The exit time is stored in both a file and a Redis key, because Redis may be unavailable and a
container may have no persistent disk.
"""

import time
from contextlib import suppress
from typing import Any, Final

from bot.settings import Settings
from engine import redis_keys
from engine.lanes import REDIS_ERRORS, clients

_FILE: Final = "last-exit"
_RESTART_LOOP_S: Final = 600
"""Exits less than this far apart count as one crash loop. Kubernetes backs off up to 5 minutes."""


async def record_exit(settings: Settings) -> bool:
    """Record a fatal exit and return whether an alert should be sent.

    Returns True only for the first exit of a crash loop. Returns False if the exit could not be
    recorded, because every restart would otherwise send an alert.
    """
    file = settings.data_dir / _FILE
    now_s = time.time()
    previous_s = 0.0
    with suppress(OSError):
        previous_s = file.stat().st_mtime
    is_recorded = False
    with suppress(OSError):
        settings.data_dir.mkdir(parents=True, exist_ok=True)
        file.touch()  # an empty file can be created even if the disk is full
        is_recorded = True
    if settings.redis_url is not None:
        with suppress(*REDIS_ERRORS, OSError):
            async with clients.connect(settings.redis_url.get_secret_value()) as redis:
                stored: Any = await redis.set(_build_key(settings), now_s, get=True)
            previous_s = max(previous_s, float(stored or 0))
            is_recorded = True
    return is_recorded and abs(now_s - previous_s) > _RESTART_LOOP_S


async def forget_exit(settings: Settings) -> bool:
    """Delete the exit record and return whether one existed."""
    was_recorded = False
    with suppress(OSError):
        (settings.data_dir / _FILE).unlink()
        was_recorded = True
    if settings.redis_url is not None:
        with suppress(*REDIS_ERRORS, OSError):
            async with clients.connect(settings.redis_url.get_secret_value()) as redis:
                was_recorded |= bool(await redis.delete(_build_key(settings)))
    return was_recorded


def _build_key(settings: Settings) -> str:
    assert settings.tg_bot_id is not None  # noqa: S101 - alerts need a token
    return redis_keys.last_exit(settings.tg_bot_id)
