"""The retry policy for outages: exponential backoff with jitter, for as long as it takes."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import structlog
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception, wait_random_exponential

MAX_BACKOFF_S: Final = 2
"""The longest wait for one of our own servers. A failover takes only a few seconds."""
_LOGGED_FAILURES: Final = 3
_LOG_EVERY: Final = 30
"""After the first failures only some are logged, so that a long outage cannot fill the disk."""

_log = structlog.get_logger(__name__)


def retry_forever(
    is_transient: Callable[[BaseException], bool],
    log_event: str,
    *,
    stop: asyncio.Event | None = None,
    max_backoff_s: float = MAX_BACKOFF_S,
) -> AsyncRetrying:
    """Build a policy that logs and retries transient errors, and raises all others.

    ``stop`` only cuts a wait short, so the retried function must return once it is set.
    Concurrent tasks must not share a policy.
    """

    async def sleep(seconds: float) -> None:
        await is_set_within(stop or asyncio.Event(), seconds)

    def log_failure(state: RetryCallState) -> None:
        if state.attempt_number > _LOGGED_FAILURES and state.attempt_number % _LOG_EVERY:
            return
        error = state.outcome.exception() if state.outcome else None
        summary = str(error).partition("\n")[0]  # SQLAlchemy appends the whole statement
        reason = f"{type(error).__name__}: {summary}"
        _log.warning(log_event, error=reason, failures=state.attempt_number)

    return AsyncRetrying(
        retry=retry_if_exception(is_transient),
        wait=build_backoff(max_backoff_s),
        sleep=sleep,
        before_sleep=log_failure,
    )


def build_backoff(max_backoff_s: float = MAX_BACKOFF_S) -> wait_random_exponential:
    """Build exponential waits with "full jitter".

    https://aws.amazon.com/blogs/architecture/exponential-backoff-and-jitter/
    """
    return wait_random_exponential(multiplier=0.1, min=0.05, max=max_backoff_s)


async def is_set_within(event: asyncio.Event, seconds: float) -> bool:
    """Wait until ``event`` is set, but no longer than ``seconds``."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()
