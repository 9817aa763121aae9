"""Checks that the Mini App responds at its public URL, which also tests the proxy and TLS."""

import asyncio
from contextlib import suppress
from typing import Final

from bot.telegram.client.api import open_session
from engine import redis_keys
from engine.lanes import REDIS_ERRORS, RedisClient, write_even_if_full
from engine.retries import is_set_within, warn_once_a_minute
from engine.service.core.tasks import cancel_on_stop

_TIMEOUT_S: Final = 5
_CHECK_S: Final = 300
"""That is 8,640 requests per month. A free tunnel may allow only 20,000."""
_RECHECK_S: Final = 15
"""The delay after startup, and while a URL that has worked is down."""
_REMEMBERED_S: Final = 30 * 86_400


class PublicUrlMonitor:
    """Requests the public URL periodically.

    Some hosts can't reach their own public address, so ``is_up`` stays None until the URL has
    worked once. That fact is stored in Redis, because a proxy may fail during a restart.
    """

    def __init__(self, redis: RedisClient, public_url: str) -> None:
        self._redis = redis
        self._url = f"{public_url}/"
        self._key = redis_keys.public_url_seen(public_url)
        self.is_up: bool | None = None

    async def run(self, stop: asyncio.Event) -> None:
        wait_s = _RECHECK_S
        while not await is_set_within(stop, wait_s):
            with suppress(*REDIS_ERRORS, OSError):  # a Redis outage has its own alert
                await cancel_on_stop(self.check_url(), stop)
            wait_s = _RECHECK_S if self.is_up is False else _CHECK_S

    async def check_url(self) -> None:
        """Request the URL once, and update ``is_up``."""
        error = await find_error(self._url)
        if error is None:
            self.is_up = True
            await write_even_if_full(self._redis, "SET", self._key, "", "EX", _REMEMBERED_S)
        elif self.is_up is not None or await self._redis.exists(self._key):
            self.is_up = False
            warn_once_a_minute("public_url_down", error=error)


async def find_error(url: str) -> str | None:
    """Request the Mini App. Return why that failed, or None on success."""
    async with open_session(url) as session:
        try:
            async with asyncio.timeout(_TIMEOUT_S), session.get(url) as response:
                page = await response.read()
        except Exception as error:  # noqa: BLE001 - HTTP and SOCKS errors share no base class
            return str(error) or type(error).__name__
    if b"<title>Codemojex</title>" not in page:
        return f"unexpected page, HTTP {response.status}"
    return None
