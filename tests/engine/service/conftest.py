import pytest

from engine.store.postgres import SERVER_SETTINGS


@pytest.fixture(autouse=True)
def no_heartbeat(monkeypatch: pytest.MonkeyPatch) -> None:
    """A beat sets the process's clock, and may set it back by half a round trip."""
    monkeypatch.setattr("engine.service.core.context.BEAT_S", 3_600)


@pytest.fixture(autouse=True)
def no_sql_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing is retried here, so only a deadlock may end a wait, and not a busy machine."""
    for timeout in ("lock_timeout", "statement_timeout", "idle_in_transaction_session_timeout"):
        monkeypatch.setitem(SERVER_SETTINGS, timeout, "0")
