from collections.abc import Callable

import pytest

from engine.lanes import clients
from engine.service.core.context import Services
from engine.store.postgres import SERVER_SETTINGS
from tests.engine.service.daily.playing import Calendar


@pytest.fixture
def calendar(services: Services, pass_time: Callable[[int], None]) -> Calendar:
    return Calendar(services, pass_time)


@pytest.fixture(autouse=True)
def no_heartbeat(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable heartbeats, whose clock sync can move time back by half a round trip."""
    monkeypatch.setattr("engine.service.core.telemetry.heartbeat.BEAT_S", 3_600)


@pytest.fixture(autouse=True)
def no_connection_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """A server that is slow on a busy machine must not count as unavailable."""
    for timeout in ("socket_timeout", "socket_connect_timeout"):
        monkeypatch.setitem(clients._OPTIONS, timeout, None)
    monkeypatch.setattr("engine.store.postgres._COMMAND_TIMEOUT_S", 600)
    monkeypatch.setattr("engine.store.primary._CONNECT_TIMEOUT_S", 600)


@pytest.fixture(autouse=True)
def no_sql_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable SQL timeouts, because these tests don't retry and a busy machine could hit them."""
    for timeout in ("lock_timeout", "statement_timeout", "idle_in_transaction_session_timeout"):
        monkeypatch.setitem(SERVER_SETTINGS, timeout, "0")
