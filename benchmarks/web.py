"""Measures how a flood of anonymous HTTP requests affects the chats."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from itertools import cycle
from typing import Final

import uvloop

from benchmarks.comparison.bots import Bot, list_versions, run_bot
from benchmarks.crowd import offer, run_in_background
from benchmarks.figure import Figure, compare_with_baseline
from benchmarks.latency import compute_percentile, select_since, wait_for_replies
from bot.errors import ProgramError
from testbed.ports import reserve_port

_CONNECTIONS: Final = 400
_MAX_P95_S: Final = 0.5
_REQUEST: Final = b"GET /page/daily HTTP/1.1\r\nHost: bot\r\nAuthorization: Bearer wrong\r\n\r\n"


def measure(*, is_quick: bool) -> Iterator[Figure]:
    duration_s = 1 if is_quick else 15
    p95s_s = [uvloop.run(_measure_p95_s(bot, duration_s)) for bot in list_versions()]
    title = f"quiet-room p95 latency, {_CONNECTIONS} flooding connections"
    yield compare_with_baseline(title, "s", p95s_s, aim=f"at most {_MAX_P95_S} s")
    if p95s_s[0] > _MAX_P95_S and not is_quick:
        raise ProgramError(
            "the HTTP flood delayed the chats; if the machine was idle, report a bug"
        )


async def _measure_p95_s(bot: Bot, duration_s: int) -> float:
    port = reserve_port()
    settings = (
        f"CODEMOJEX_LISTEN=127.0.0.1:{port}",
        f"CODEMOJEX_PUBLIC_URL=http://127.0.0.1:{port}",
    )
    async with run_bot(replace(bot, command=("/usr/bin/env", *settings, *bot.command))) as running:
        groups = await running.watch(running.open_groups(50))
        rotation = cycle(groups)
        async with run_in_background(_flood(port) for _ in range(_CONNECTIONS)):
            await offer(lambda: next(rotation).type_guess(), 5, duration_s)
            guesses = select_since(0, (group.guesses for group in groups))
            await running.watch(wait_for_replies(guesses))
        return compute_percentile(guesses, 95).value_s


async def _flood(port: int) -> None:
    """Repeat a request on one connection. An HTTP client library would be slower than the bot."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        while True:
            writer.write(_REQUEST)
            await reader.readuntil(b"401 Unauthorized")
