from collections.abc import Callable

import pytest

from engine.service.core.context import Services
from tests.engine.service.daily.playing import Calendar


@pytest.fixture
def calendar(services: Services, pass_time: Callable[[int], None]) -> Calendar:
    return Calendar(services, pass_time)
