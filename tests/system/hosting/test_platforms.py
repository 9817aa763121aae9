"""Platforms such as Heroku and Render: PORT, ephemeral disks and overlapping deploys."""

import httpx
import pytest
from pydantic import SecretStr
from redis.asyncio import Redis

from bot.errors import ProgramError
from bot.settings import load_settings
from engine import redis_keys
from testbed.http_client import open_http
from testbed.ports import reserve_port
from testbed.waiting import wait_until
from tests.bot.running import RunBot

pytestmark = pytest.mark.slow


def test_port_variable_sets_default_listen_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PORT", "10000")
    assert load_settings().listen == "0.0.0.0:10000"
    monkeypatch.setenv("CODEMOJEX_LISTEN", "127.0.0.1:8080")
    assert load_settings().listen == "127.0.0.1:8080"


@pytest.mark.parametrize(
    ("variable", "value"),
    [("CODEMOJEX_DATA_DIR", "/volume"), ("DATABASE_URL", "postgresql://db/game")],
)
def test_ephemeral_disk_is_rejected_until_persistent_storage_is_configured(
    monkeypatch: pytest.MonkeyPatch, variable: str, value: str
) -> None:
    monkeypatch.setenv("RENDER", "true")
    monkeypatch.setenv("REDIS_URL", "redis://cache")
    with pytest.raises(ProgramError, match=variable):
        load_settings().check_disk()
    monkeypatch.setenv(variable, value)
    load_settings().check_disk()


async def test_new_process_is_ready_while_the_old_one_still_polls(
    run_bot: RunBot, redis: Redis, redis_url: str
) -> None:
    await redis.set(redis_keys.POLLING_LOCK, "the old process")
    port = reserve_port()

    async def is_ready() -> bool:
        try:
            response = await http.get(f"http://127.0.0.1:{port}/health/ready")
        except httpx.ConnectError:
            return False
        return response.is_success

    async with (
        run_bot(listen=f"127.0.0.1:{port}", redis_url=SecretStr(redis_url)),
        open_http() as http,
    ):
        await wait_until(is_ready, "the new process is ready", poll_ms=50)
