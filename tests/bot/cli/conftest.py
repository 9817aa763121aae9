from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from tests.bot.cli.program import start_server


@pytest.fixture(scope="session")
def program_server() -> Iterator[subprocess.Popen[str]]:
    with start_server() as server:
        yield server
