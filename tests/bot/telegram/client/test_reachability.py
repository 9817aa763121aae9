"""Which failed calls open the circuit breaker without a probe."""

import socket
import sys

import pytest
from telegram.error import NetworkError

from bot.settings import Settings
from bot.telegram.client import api
from bot.telegram.client.reachability import Reachability
from testbed.fake_telegram import FakeTelegram, Fault
from tests.bot.running import make_settings


@pytest.fixture(autouse=True)
def silent_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bot.telegram.client.reachability._PROBE_AFTER_S", 0)


async def is_cut_off_by_failed_call(settings: Settings, text: str = "Round 1") -> bool:
    async with api.open_bot(settings) as bot:
        reachability = Reachability(bot)
        with pytest.raises(NetworkError), reachability.watch_call():
            await bot.send_message(1, text)
    return reachability.is_cut_off


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_USER_TIMEOUT")
async def test_dead_connection_opens_the_circuit_breaker(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Simulate a dead peer with a full receive buffer, because loopback never drops packets."""
    monkeypatch.setattr(api, "_KEEPALIVES", {"TCP_USER_TIMEOUT": 100})
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        api_url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        settings = make_settings(telegram, telegram_api=api_url)
        assert await is_cut_off_by_failed_call(settings, text="x" * 20_000)


@pytest.mark.parametrize(("probe_after_s", "is_cut_off"), [(0, True), (600, False)])
async def test_connect_failure_opens_circuit_breaker_only_without_recent_responses(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch, probe_after_s: int, *, is_cut_off: bool
) -> None:
    monkeypatch.setattr("bot.telegram.client.reachability._PROBE_AFTER_S", probe_after_s)
    monkeypatch.setattr(api, "_CONNECT_TIMEOUT_S", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as silent:  # never answers the TLS handshake
        api_url = f"https://127.0.0.1:{silent.getsockname()[1]}"
        settings = make_settings(telegram, telegram_api=api_url)
        assert await is_cut_off_by_failed_call(settings) == is_cut_off


@pytest.mark.parametrize(
    "fault",
    [Fault(delay_ms=600_000), Fault(drops=True), Fault(status=502, body=b"<h1>Bad Gateway</h1>")],
    ids=["timeout", "reset", "502"],
)
async def test_failed_call_on_healthy_connection_keeps_circuit_breaker_closed(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch, fault: Fault
) -> None:
    monkeypatch.setattr(api, "_TIMEOUT_S", 0.5)
    telegram.faults.append(fault)
    assert not await is_cut_off_by_failed_call(make_settings(telegram))
