from __future__ import annotations

from collections.abc import Iterator

import pytest

from testbed.servers.hosting import Certificate, create_certificate
from tests.bot.conftest import run_bot, telegram
from tests.bot.telegram.conftest import ana, ben, group

__all__ = ["ana", "ben", "group", "run_bot", "telegram"]


@pytest.fixture(scope="session")
def certificate() -> Iterator[Certificate]:
    with create_certificate() as created:
        yield created
