from collections.abc import AsyncIterator

import pytest_asyncio
from httpx import AsyncClient

from engine.service.core.context import Services
from tests.bot.web.console.client import connect, enter, make_token


@pytest_asyncio.fixture(loop_scope="session")
async def client(services: Services) -> AsyncIterator[AsyncClient]:
    """Olga's browser, after she opened her link."""
    async with connect(services) as client:
        await enter(client, make_token())
        yield client
