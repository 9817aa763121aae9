"""The retry policy for outages."""

import asyncio

import pytest

from engine.retries import retry_forever


async def test_backoff_does_not_overflow_and_other_errors_are_not_retried() -> None:
    errors = [ValueError("a bug")] + [OSError("unavailable")] * 1_100
    no_waits = asyncio.Event()
    no_waits.set()

    async def connect() -> None:
        raise errors.pop()

    retry = retry_forever(lambda error: isinstance(error, OSError), "failed", stop=no_waits)
    with pytest.raises(ValueError, match="a bug"):
        await retry(connect)
