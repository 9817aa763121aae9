"""Background tasks end before their services close."""

import asyncio

from bot.composition.services import open_services
from bot.settings import load_settings


async def test_closing_services_cancels_background_tasks(
    redis_url: str, migrated_database_url: str
) -> None:
    """A leftover task would open a new database connection and leak it."""
    tasks_before = asyncio.all_tasks()
    async with open_services(load_settings(), redis_url, migrated_database_url) as services:

        async def write_forever() -> None:
            while True:
                await services.database.check_writable()

        services.background.spawn(write_forever())
    assert asyncio.all_tasks() <= tasks_before
