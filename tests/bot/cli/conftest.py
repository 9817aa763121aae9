from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from tests.bot.cli.program import start_server
from tests.bot.telegram.conftest import run_bot, telegram
from tests.engine.service.conftest import services

__all__ = ["program_server", "run_bot", "services", "telegram"]


@pytest.fixture(scope="session")
def program_server() -> Iterator[subprocess.Popen[str]]:
    with start_server() as server:
        yield server
