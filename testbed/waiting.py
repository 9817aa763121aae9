"""Waits for conditions, so that tests and benchmarks needn't guess how long something takes."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final, overload

MAX_RECOVERY_S: Final = 15
"""The documented time for a reply after a server fails."""
TIMEOUT_S: Final = 30
"""Generous enough for a busy machine. Performance is checked by the benchmarks."""

_MAX_BACKOFF_MS: Final = 20


@overload
async def wait_until[T](
    predicate: Callable[[], Awaitable[T]],
    description: str,
    timeout_ms: int = ...,
    poll_ms: int = ...,
) -> T: ...


@overload
async def wait_until[T](
    predicate: Callable[[], T], description: str, timeout_ms: int = ..., poll_ms: int = ...
) -> T: ...


async def wait_until(
    predicate: Callable[[], Any],
    description: str,
    timeout_ms: int = TIMEOUT_S * 1_000,
    poll_ms: int = 5,
) -> Any:
    """Call ``predicate`` until it returns a truthy value, and return that value.

    ``predicate`` may be a coroutine function. Long waits poll less often, to leave the processor
    to other tests.

    Raises:
        AssertionError: ``timeout_ms`` have passed. The message includes ``description``.
    """
    started_s = time.monotonic()
    while True:
        asked = predicate()
        answer = await asked if inspect.isawaitable(asked) else asked
        if answer:
            return answer
        waited_ms = (time.monotonic() - started_s) * 1000
        if waited_ms > timeout_ms:
            raise AssertionError(
                f"timed out after {timeout_ms} ms waiting until {description}; got {answer!r}"
            )
        backoff_ms = min(waited_ms / 10, _MAX_BACKOFF_MS)
        await asyncio.sleep(max(poll_ms, backoff_ms) / 1000)
