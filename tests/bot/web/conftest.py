"""The web tests share one event loop because they share a browser."""

import random
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from playwright.async_api import Browser

from bot.composition.services import open_services
from bot.settings import Settings
from engine.service.core.context import Services
from testbed.browser import open_browser


def pytest_collectstart(collector: pytest.Collector) -> None:
    """Run the tests of this folder on the session's event loop."""
    collector.add_marker(pytest.mark.asyncio(loop_scope="session"))


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def shared_browser() -> AsyncIterator[Browser]:
    """Start Chromium once: a start takes longer than most tests."""
    async with open_browser() as browser:
        yield browser


@pytest_asyncio.fixture(loop_scope="session")
async def browser(shared_browser: Browser) -> AsyncIterator[Browser]:
    """A browser whose pages are closed after the test."""
    yield shared_browser
    for context in shared_browser.contexts:
        await context.close()


@pytest_asyncio.fixture(loop_scope="session")
async def services(redis_url: str, migrated_database_url: str) -> AsyncIterator[Services]:
    async with open_services(
        Settings.model_construct(), redis_url, migrated_database_url, rng_for=random.Random
    ) as opened:
        yield opened
