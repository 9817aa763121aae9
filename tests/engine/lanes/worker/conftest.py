"""Fixtures for the worker tests."""

import pytest

from testbed.waiting import TIMEOUT_S
from tests.engine.lanes.worker.working import UNITS, Unit


@pytest.fixture(params=UNITS)
def unit(request: pytest.FixtureRequest) -> Unit:
    return UNITS[request.param]


@pytest.fixture(autouse=True)
def _patient_releases(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the worker from giving up on a release or a completion on a busy machine."""
    monkeypatch.setattr("engine.lanes.leases.SHUTDOWN_TIMEOUT_S", TIMEOUT_S)
    monkeypatch.setattr("engine.lanes.worker._FLUSH_TIMEOUT_S", TIMEOUT_S)
