import pytest

from engine.lanes import clients
from engine.store.postgres import SERVER_SETTINGS


@pytest.fixture(autouse=True)
def no_heartbeat(monkeypatch: pytest.MonkeyPatch) -> None:
    """A beat sets the process's clock, and may set it back by half a round trip."""
    monkeypatch.setattr("engine.service.core.context.BEAT_S", 3_600)


@pytest.fixture(autouse=True)
def no_connection_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """A server that is slow on a busy machine must not count as unavailable."""
    for timeout in ("socket_timeout", "socket_connect_timeout"):
        monkeypatch.setitem(clients._OPTIONS, timeout, 600)
    monkeypatch.setattr("engine.store.postgres._COMMAND_TIMEOUT_S", 600)
    monkeypatch.setattr("engine.store.primary._CONNECT_TIMEOUT_S", 600)


@pytest.fixture(autouse=True)
def no_sql_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing is retried here, so only a deadlock may end a wait, and not a busy machine."""
    for timeout in ("lock_timeout", "statement_timeout", "idle_in_transaction_session_timeout"):
        monkeypatch.setitem(SERVER_SETTINGS, timeout, "0")
