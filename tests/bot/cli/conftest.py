from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from tests.bot.cli.program import start_server
from tests.bot.telegram.conftest import run_bot, telegram

__all__ = ["program_server", "run_bot", "telegram"]


@pytest.fixture(scope="session")
def program_server() -> Iterator[subprocess.Popen[str]]:
    with start_server() as server:
        yield server
