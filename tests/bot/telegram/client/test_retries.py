"""How long the bot waits before it repeats a failed call to Telegram."""

import asyncio

import pytest
from telegram.error import BadRequest, Conflict, RetryAfter, TelegramError, TimedOut

from bot.telegram.client.api import NotSentError
from bot.telegram.client.retries import retry_telegram


@pytest.mark.parametrize(
    ("error", "longest_s"),
    [
        (NotSentError("a gateway returned HTTP 502"), 2),
        (TimedOut(), 2),
        (Conflict("terminated by other getUpdates request"), 30),
        (BadRequest("bad webhook"), 30),
        (RetryAfter(45), 45),
    ],
)
async def test_long_backoff_is_used_only_when_telegram_rejects_the_request(
    error: TelegramError, longest_s: int
) -> None:
    waits_s: list[float] = []

    async def record_wait(wait_s: float) -> None:
        waits_s.append(wait_s)

    async def call() -> None:
        if len(waits_s) < 100:
            raise error

    retry = retry_telegram("failed", asyncio.Event()).copy(sleep=record_wait)
    await retry(call)
    assert longest_s / 2 < max(waits_s) <= longest_s
