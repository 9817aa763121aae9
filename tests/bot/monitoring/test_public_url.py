"""A public URL raises an alert only if it has worked before."""

import asyncio

import pytest
from starlette.responses import HTMLResponse
from starlette.types import Receive, Scope, Send

from bot.monitoring.alerts import Alert, find_conditions
from bot.monitoring.health import Health
from bot.monitoring.metrics import handle_scrape
from bot.monitoring.public_url import PublicUrlMonitor
from bot.web.server import serve
from engine.service.core.context import Services
from engine.service.core.telemetry.heartbeat import ProcessEvent, read_processes
from testbed.ports import reserve_port
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address

pytestmark = pytest.mark.slow


async def is_alert_due_after_restart(services: Services, address: str) -> bool | None:
    """Return None if the state of the URL is unknown, which neither fires nor resolves."""
    monitor = PublicUrlMonitor(services.redis, f"http://{address}")
    await monitor.check_url()
    health = Health(services, public_url=monitor)
    snapshot = await health.take_snapshot()
    snapshot.processes.events = set(health.list_events())
    is_due = find_conditions(snapshot).get(Alert.MINI_APP_DOWN)
    assert (b"codemojex_public_url_up 0.0" in (await handle_scrape(health)).body) == bool(is_due)
    assert (await health.handle_readiness()).status_code == 200
    return is_due


async def test_alert_needs_a_url_that_has_worked_on_any_host(
    services: Services, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = f"127.0.0.1:{reserve_port()}"
    assert await is_alert_due_after_restart(services, address) is None
    async with serve(address, HTMLResponse("<title>Codemojex</title>")):
        assert await is_alert_due_after_restart(services, address) is False
    assert await is_alert_due_after_restart(services, address)
    async with serve(address, HTMLResponse("Bad Gateway", 502)):
        assert await is_alert_due_after_restart(services, address)
    monkeypatch.setattr("socket.gethostname", lambda: "another-host")
    assert await is_alert_due_after_restart(services, address)


async def test_running_bot_reports_its_public_url_in_its_heartbeat(
    services: Services, run_bot: RunBot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bot.monitoring.public_url._RECHECK_S", 0.1)
    monkeypatch.setattr("engine.service.core.telemetry.heartbeat.BEAT_S", 0.1)

    async def is_reported() -> bool:
        return ProcessEvent.PUBLIC_URL_UP in (await read_processes(services.redis)).events

    async with run_bot(**choose_public_address("polling")):
        await wait_until(is_reported, "the URL is reported", poll_ms=50)


@pytest.mark.parametrize(
    ("pages", "waits_s"),
    [
        (["Password?", "Password?"], [15, 300, 300]),
        (
            ["<title>Codemojex</title>", "Bad Gateway", "<title>Codemojex</title>"],
            [15, 300, 15, 300],
        ),
    ],
    ids=["never works", "fails once"],
)
async def test_url_is_checked_often_only_while_it_is_down_after_having_worked(
    services: Services, monkeypatch: pytest.MonkeyPatch, pages: list[str], waits_s: list[int]
) -> None:
    waited_s: list[float] = []

    async def skip_wait(_stop: asyncio.Event, seconds: float) -> bool:
        waited_s.append(seconds)
        return len(waited_s) > len(pages)

    async def show_next_page(scope: Scope, receive: Receive, send: Send) -> None:
        await HTMLResponse(pages[len(waited_s) - 1])(scope, receive, send)

    monkeypatch.setattr("bot.monitoring.public_url.is_set_within", skip_wait)
    async with serve("127.0.0.1:0", show_next_page) as port:
        await PublicUrlMonitor(services.redis, f"http://127.0.0.1:{port}").run(asyncio.Event())
    assert waited_s == waits_s
