"""The webhook accepts only Telegram's requests, and acknowledges them once they are stored."""

import os
import signal
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import httpx
import pytest
from pydantic import SecretStr
from redis.asyncio import Redis

from bot.composition.services import open_services
from bot.monitoring.health import Health
from bot.runtime.valkey import EmbeddedValkey
from bot.settings import load_settings
from bot.telegram.inbound.receiving.update_mode import PATH
from bot.web.app import build_app
from testbed.fake_telegram import FakeTelegram
from tests.bot.running import build_webhook
from tests.testbed.fake_telegram.client import connect


def message(number: int, text: str) -> dict[str, object]:
    """An update, as Telegram posts it."""
    chat = {"id": -1001, "type": "supergroup", "title": "Friday Friends"}
    ana = {"id": 1, "is_bot": False, "first_name": "Ana"}
    return {
        "update_id": number,
        "message": {"message_id": number, "date": 0, "chat": chat, "from": ana, "text": text},
    }


@pytest.fixture
def server(tmp_path: Path) -> Iterator[EmbeddedValkey]:
    with EmbeddedValkey(tmp_path / "own") as server:
        yield server


@pytest.fixture
async def client(
    server: EmbeddedValkey, migrated_database_url: str
) -> AsyncIterator[httpx.AsyncClient]:
    """An HTTP client that sends the webhook secret, as Telegram does."""
    async with (
        FakeTelegram() as telegram,
        open_services(load_settings(), server.url, migrated_database_url) as services,
    ):
        settings = load_settings().model_copy(
            update={
                "telegram_token": SecretStr(telegram.token),
                "public_url": "https://bot.example.org",
            }
        )
        async with connect(telegram.url, telegram.token) as bot:
            webhook = build_webhook(settings, services, bot)
            app = build_app(Health(services), webhook=webhook)
            headers = {"X-Telegram-Bot-Api-Secret-Token": settings.webhook_secret}
            async with httpx.AsyncClient(
                transport=httpx.ASGITransport(app), base_url="http://bot", headers=headers
            ) as client:
                yield client


async def test_update_is_acknowledged_only_once_it_is_stored(
    client: httpx.AsyncClient, server: EmbeddedValkey
) -> None:
    assert (await client.post(PATH, json=message(1, "/newgame"))).status_code == 200
    async with Redis.from_url(server.url) as redis:
        assert await redis.hlen("emq:{cm.updates}:jobs") == 1
    assert server.pid is not None
    os.kill(server.pid, signal.SIGKILL)
    response = await client.post(PATH, json=message(2, "/g 🍎🍎🍎🍎"))
    assert (response.status_code, response.headers["Retry-After"]) == (503, "2")


async def test_unauthenticated_request_is_rejected_before_reading_the_body(
    client: httpx.AsyncClient,
) -> None:
    was_read = False

    async def body() -> AsyncIterator[bytes]:
        nonlocal was_read
        was_read = True
        yield b"{}"

    for secret in b"guessed", "gew\u00fcrfelt".encode():
        answer = await client.post(
            PATH, content=body(), headers={b"X-Telegram-Bot-Api-Secret-Token": secret}
        )
        assert (answer.status_code, was_read) == (403, False)


async def test_malformed_update_is_not_redelivered(client: httpx.AsyncClient) -> None:
    assert (await client.post(PATH, content=b"{")).status_code == 200
    assert (await client.post(PATH, content=b" " * 2_000_000)).status_code == 413
