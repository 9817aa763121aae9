"""A public URL raises an alert only if it has worked before."""

import pytest
from starlette.responses import HTMLResponse

from bot.monitoring.alerts import Alert, find_conditions
from bot.monitoring.health import Health
from bot.monitoring.metrics import handle_scrape
from bot.monitoring.public_url import PublicUrlMonitor
from bot.web.server import serve
from engine.service.core.context import Services
from engine.service.core.heartbeat import ProcessEvent, read_processes
from testbed.ports import reserve_port
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address


async def is_alert_due_after_restart(services: Services, address: str) -> bool:
    monitor = PublicUrlMonitor(services.redis, f"http://{address}")
    await monitor.check_url()
    health = Health(services, public_url=monitor)
    snapshot = await health.take_snapshot()
    snapshot.processes.events = set(health.list_events())
    is_due = find_conditions(snapshot)[Alert.MINI_APP_DOWN]
    assert (b"codemojex_public_url_up 0.0" in (await handle_scrape(health)).body) == is_due
    assert (await health.handle_readiness()).status_code == 200
    return is_due


async def test_alert_needs_a_url_that_has_worked_from_this_host(
    services: Services, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = f"127.0.0.1:{reserve_port()}"
    assert not await is_alert_due_after_restart(services, address)
    async with serve(address, HTMLResponse("<title>Codemojex</title>")):
        assert not await is_alert_due_after_restart(services, address)
    assert await is_alert_due_after_restart(services, address)
    async with serve(address, HTMLResponse("Bad Gateway", 502)):
        assert await is_alert_due_after_restart(services, address)
    monkeypatch.setattr("socket.gethostname", lambda: "another-host")
    assert not await is_alert_due_after_restart(services, address)


async def test_running_bot_reports_its_public_url_in_its_heartbeat(
    services: Services, run_bot: RunBot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bot.monitoring.public_url._CHECK_S", 0.1)
    monkeypatch.setattr("engine.service.core.context.BEAT_S", 0.1)

    async def is_reported() -> bool:
        return ProcessEvent.PUBLIC_URL_UP in (await read_processes(services.redis)).events

    async with run_bot(**choose_public_address("polling")):
        await wait_until(is_reported, "the URL is reported", poll_ms=50)
