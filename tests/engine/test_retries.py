"""The retry policy for outages."""

import asyncio
import uuid

import pytest

from engine.retries import retry_forever
from engine.service.core.tasks import repeat
from tests.support.bugs import capture_logs


async def test_backoff_does_not_overflow_and_other_errors_are_not_retried() -> None:
    errors = [ValueError("a bug")] + [OSError("unavailable")] * 1_100
    no_waits = asyncio.Event()
    no_waits.set()

    async def connect() -> None:
        raise errors.pop()

    retry = retry_forever(lambda error: isinstance(error, OSError), "failed", stop=no_waits)
    with pytest.raises(ValueError, match="a bug"):
        await retry(connect)


async def test_outage_is_logged_once_however_many_attempts_fail() -> None:
    server = uuid.uuid4().hex
    stop = asyncio.Event()
    errors = [OSError(f"{server} is unavailable")] * 100

    async def connect() -> None:
        if errors:
            raise errors.pop()
        stop.set()

    with capture_logs() as logs:
        await repeat(connect, 0, stop)
        errors += [OSError(f"{server} is unavailable")] * 100
        await retry_forever(lambda _: True, "failed", stop=stop)(connect)
    assert [log["event"] for log in logs if server in log["error"]] == ["step_postponed", "failed"]
