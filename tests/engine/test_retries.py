"""The retry policy for outages."""

import asyncio

import pytest

from engine.retries import retry_forever


async def test_retries_outlast_the_range_of_floats_and_end_at_another_error() -> None:
    errors = [ValueError("a bug")] + [OSError("unavailable")] * 1_100
    no_waits = asyncio.Event()
    no_waits.set()

    async def connect() -> None:
        raise errors.pop()

    retry = retry_forever(lambda error: isinstance(error, OSError), "failed", stop=no_waits)
    with pytest.raises(ValueError, match="a bug"):
        await retry(connect)
