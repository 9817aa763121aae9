"""A pytest plugin: services without Telegram, a room, their clock and their SQL statements."""

import random
from collections.abc import AsyncIterator, Callable, Iterator
from unittest.mock import AsyncMock

import pytest
from sqlalchemy import Engine, event

from bot.composition.services import open_services
from bot.settings import Settings
from engine.service.core.capacity import Capacity
from engine.service.core.context import Services
from testbed.room import Room


@pytest.fixture
def capacity(request: pytest.FixtureRequest) -> Capacity:
    """The default limits, except for those in a mark such as ``capacity(chat_updates=300)``."""
    mark = request.node.get_closest_marker("capacity")
    return Capacity(**mark.kwargs) if mark else Capacity()


@pytest.fixture
async def services(
    redis_url: str, migrated_database_url: str, capacity: Capacity
) -> AsyncIterator[Services]:
    """Services on an empty server and database. Rounds use a fixed random seed."""
    async with open_services(
        Settings.model_construct(),
        redis_url,
        migrated_database_url,
        rng_for=random.Random,
        capacity=capacity,
    ) as opened:
        yield opened


@pytest.fixture
def room(services: Services) -> Room:
    return Room(services)


@pytest.fixture
def pass_time(services: Services, monkeypatch: pytest.MonkeyPatch) -> Callable[[int], None]:
    """Move this process's clock forward by some ms."""
    now_ms = services.clock.now_ms
    passed_ms = 0

    def pass_(ms: int) -> None:
        nonlocal passed_ms
        passed_ms += ms

    monkeypatch.setattr(services.clock, "now_ms", lambda: now_ms() + passed_ms)
    return pass_


@pytest.fixture
def lasting_queue_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let ``pause_queue`` hold the guesses. Workers would lift a pause that isn't in SQL."""
    monkeypatch.setattr("engine.service.workers.maintenance.sync_global_pause", AsyncMock())


@pytest.fixture
def statements() -> Iterator[list[str]]:
    executed: list[str] = []

    def record(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        executed.append(statement)

    event.listen(Engine, "before_cursor_execute", record)
    yield executed
    event.remove(Engine, "before_cursor_execute", record)
