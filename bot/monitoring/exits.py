"""Remembers across restarts that a process ended with an error, so that it is reported once.

The record is both a file and a Redis key: Redis may be unavailable, and a container has no
persistent disk.
"""

import time
from contextlib import suppress
from typing import Any, Final

from bot.settings import Settings
from engine import redis_keys
from engine.lanes import REDIS_ERRORS, clients

_FILE: Final = "last-exit"
_RESTART_LOOP_S: Final = 600
"""Exits within this time belong to one restart loop. Kubernetes waits up to five minutes."""


async def record_exit(settings: Settings) -> bool:
    """Record this exit. Return whether to report it: it was recorded, and began a restart loop."""
    file = settings.data_dir / _FILE
    now_s = time.time()
    previous_s = 0.0
    with suppress(OSError):
        previous_s = file.stat().st_mtime
    is_recorded = False
    with suppress(OSError):
        settings.data_dir.mkdir(parents=True, exist_ok=True)
        file.touch()  # an empty file fits on a full disk
        is_recorded = True
    if settings.redis_url is not None:
        with suppress(*REDIS_ERRORS, OSError):
            async with clients.connect(settings.redis_url.get_secret_value()) as redis:
                stored: Any = await redis.set(_build_key(settings), now_s, get=True)
            previous_s = max(previous_s, float(stored or 0))
            is_recorded = True
    return is_recorded and abs(now_s - previous_s) > _RESTART_LOOP_S


async def forget_exit(settings: Settings) -> bool:
    """Delete the record. Return whether there was one."""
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
    assert settings.bot_ref is not None  # noqa: S101 - alerts need a token
    return redis_keys.last_exit(settings.bot_ref)
