"""The retry policy for outages: unlimited retries with exponential backoff and jitter."""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import structlog
from cachetools import TTLCache
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception, wait_random_exponential

MAX_BACKOFF_S: Final = 2
"""The maximum delay between retries. It is short because a failover takes only a few seconds."""

_recent_warnings: Final = TTLCache[tuple[str, ...], None](maxsize=1_000, ttl=60)

_log = structlog.get_logger(__name__)


class UnreachableError(ConnectionError):
    """This process can't connect to a server. Other processes may still be able to."""


def retry_forever(
    is_transient: Callable[[BaseException], bool],
    log_event: str,
    *,
    stop: asyncio.Event | None = None,
    **log_fields: str,
) -> AsyncRetrying:
    """Build a policy that logs and retries transient errors, and re-raises all others.

    Setting ``stop`` interrupts the backoff but doesn't end the retries, so the retried function
    must check it and return. Don't share a policy between concurrent tasks.
    """

    async def sleep(seconds: float) -> None:
        await is_set_within(stop or asyncio.Event(), seconds)

    def log_failure(state: RetryCallState) -> None:
        error = state.outcome.exception() if state.outcome else None
        warn_once_a_minute(log_event, error=summarize_error(error), **log_fields)

    return AsyncRetrying(
        retry=retry_if_exception(is_transient),
        wait=build_backoff(),
        sleep=sleep,
        before_sleep=log_failure,
    )


async def call_with_retries[T](
    call: Callable[[], Awaitable[T]],
    is_transient: Callable[[BaseException], bool],
    log_event: str,
    *,
    stop: asyncio.Event | None = None,
) -> T:
    """Run ``call`` with ``retry_forever``, skipping its 80 µs of overhead on the first attempt."""
    try:
        return await call()
    except Exception as error:
        if not is_transient(error):
            raise
        warn_once_a_minute(log_event, error=summarize_error(error))
    return await retry_forever(is_transient, log_event, stop=stop)(call)


def build_backoff(max_backoff_s: float = MAX_BACKOFF_S) -> wait_random_exponential:
    """Build an exponential backoff strategy with full jitter.

    https://aws.amazon.com/blogs/architecture/exponential-backoff-and-jitter/
    """
    return wait_random_exponential(multiplier=0.1, min=0.05, max=max_backoff_s)


def warn_once_a_minute(event: str, **fields: str) -> None:
    """Log a warning, unless this process has logged the same one in the last minute.

    This avoids flooding the log during an outage, when many tasks fail every second.
    """
    error = re.sub(r"\d{4,}", "", fields.get("error", ""))  # quota errors may contain a counter
    identity = fields | {"error": error}
    warning = (event, *identity.values())
    if warning not in _recent_warnings:
        _recent_warnings[warning] = None
        _log.warning(event, **fields)


def summarize_error(error: BaseException | None) -> str:
    """Return the exception type and first message line. Later lines may contain SQL or data."""
    first_line = ""
    with suppress(Exception):  # the exception may have a broken __str__
        first_line = str(error).partition("\n")[0]
    return f"{type(error).__name__}: {first_line}"


async def is_set_within(event: asyncio.Event, seconds: float) -> bool:
    """Wait up to ``seconds`` for an event, and return whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()


def monotonic_ms() -> int:
    """Return the time of this process's monotonic clock."""
    return time.monotonic_ns() // 1_000_000
