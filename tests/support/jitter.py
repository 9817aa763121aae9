"""A pytest plugin: ``--jitter`` makes races likely, by delaying Redis commands at random.

It reaches only the test's own process, and not the programs that a test starts.
"""

import asyncio
import random
from typing import Any, Final

import pytest
from redis.asyncio.connection import AbstractConnection

_DELAYED_SHARE: Final = 0.1
_MAX_DELAY_S: Final = 0.02
_RANDOM: Final = random.Random()  # the global generator has the same seed in every run


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--jitter", action="store_true", help="delay Redis commands at random")


@pytest.fixture(autouse=True)
def jitter(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Delay a tenth of all commands and replies by up to 20 ms, as a busy machine does."""
    if not request.config.getoption("jitter"):
        return
    send = AbstractConnection.send_packed_command
    read = AbstractConnection.read_response

    async def send_late(*arguments: Any, **options: Any) -> None:
        await _delay_sometimes()
        await send(*arguments, **options)

    async def read_late(*arguments: Any, **options: Any) -> Any:
        reply = await read(*arguments, **options)
        await _delay_sometimes()
        return reply

    monkeypatch.setattr(AbstractConnection, "send_packed_command", send_late)
    monkeypatch.setattr(AbstractConnection, "read_response", read_late)


async def _delay_sometimes() -> None:
    if _RANDOM.random() < _DELAYED_SHARE:
        await asyncio.sleep(_RANDOM.uniform(0, _MAX_DELAY_S))
