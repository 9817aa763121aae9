"""How long the console takes to open in Chromium, with 10,000 rooms.

A bot serves the page from PostgreSQL and Valkey. No worker runs, so the guesses keep waiting.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from statistics import median
from typing import Final

import uvloop
from playwright.async_api import Page
from pydantic import SecretStr
from sqlalchemy import text

from benchmarks.figure import Figure
from benchmarks.processes import open_installation
from bot.runtime.startup import open_services
from bot.settings import Settings
from bot.web.console.access import VALID_S, Grant
from engine.ids import JOB
from engine.lanes import Submission
from engine.service.core.context import Services
from engine.service.operators.throughput import record_scored_counts
from tests.support.browser import open_browser
from tests.support.fake_telegram import FakeTelegram
from tests.support.installation import PORT, Installation
from tests.support.servers.tools import Missing, provide_chromium

_ROOMS: Final = [f"ROM{number:011}" for number in range(1, 10_001)]
_LISTEN: Final = f"127.0.0.1:{PORT}"
_ADDRESS: Final = f"http://{_LISTEN}/console/"
_FILL: Final = (
    """
    INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable)
    SELECT 'CHT' || lpad(n::text, 11, '0'), -n, false, 'Chat ' || n, false
    FROM generate_series(1, 10000) n
    """,
    """
    INSERT INTO rooms (id, chat, thread, paused_by_chat, paused_by_operator, board_sent_ms)
    SELECT 'ROM' || substr(id, 4), id, 0, false, false, 0 FROM chats
    """,
    "ANALYZE",
)
_READ_TIMES: Final = """() => {
    const [navigation] = performance.getEntriesByType("navigation");
    const [paint] = performance.getEntriesByName("first-contentful-paint");
    return paint && [navigation.responseEnd, Math.max(paint.startTime, navigation.loadEventStart)];
}"""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    chromium = provide_chromium()
    if isinstance(chromium, Missing):
        print(f"console  skipped: {chromium}")
        return
    with open_installation(is_durable=False) as installation:
        yield from uvloop.run(_measure(installation, runs=5 if is_quick else 21))


async def _measure(installation: Installation, runs: int) -> list[Figure]:
    async with FakeTelegram() as telegram, open_browser() as browser:
        installation.configure(telegram.url, telegram.token, CODEMOJEX_LISTEN=_LISTEN)
        await asyncio.to_thread(installation.start, "bot")
        settings = Settings.model_construct(telegram_token=SecretStr(telegram.token))
        page = await browser.new_page()
        figures = await _time_opening(page, settings, "no rooms", "", runs)
        redis_url = installation.valkey.url
        async with open_services(settings, redis_url, installation.database_url) as services:
            async with services.database.transaction() as sql:
                for statement in _FILL:
                    await sql.execute(text(statement))
            figures += await _time_opening(page, settings, "10,000 idle rooms", "", runs)
            await _make_all_busy(services)
        figures += await _time_opening(page, settings, "10,000 busy rooms", "", runs)
        figures += await _time_opening(
            page, settings, "a search in 10,000 busy rooms", "?search=chat+77", runs
        )
        await asyncio.to_thread(installation.stop)
    return figures


async def _make_all_busy(services: Services) -> None:
    """Queue ten guesses per room, and record a minute of throughput for each."""
    for _ in range(10):
        jobs = [Submission(room, services.ids.mint(JOB), b"") for room in _ROOMS]
        await services.guesses.enqueue_many(jobs)
    for _ in range(12):  # a worker records its counts every five seconds
        services.metrics.scored_by_room.update(_ROOMS)
        await record_scored_counts(services)


async def _time_opening(
    page: Page, settings: Settings, what: str, query: str, runs: int
) -> list[Figure]:
    # Each series gets a new link, because a link has a rate limit.
    grant = Grant("Olga", is_reader=False, expires_s=int(time.time()) + VALID_S)
    await page.goto(f"{_ADDRESS}enter#{grant.to_token(settings.signing_key)}")
    await page.wait_for_url(_ADDRESS)
    answers_ms = []
    paints_ms = []
    for _ in range(runs):
        response = await page.goto(_ADDRESS + query)
        assert response is not None
        assert response.ok
        await asyncio.sleep(0.3)  # Playwright's own scripts would delay the paint
        times = await page.wait_for_function(_READ_TIMES)
        answer_ms, paint_ms = await times.json_value()
        answers_ms.append(answer_ms)
        paints_ms.append(paint_ms)
    return [
        Figure(f"{what}: HTML received", median(answers_ms), "ms"),
        Figure(f"{what}: loaded and painted", median(paints_ms), "ms", aim="at most 200"),
    ]
