"""A truncated, stalled, oversized or malformed body is not logged as a bug on any route."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator
from contextlib import closing
from dataclasses import dataclass
from typing import Final

import pytest

from bot.bodies import MAX_BODY_BYTES
from bot.web.console.access import Grant
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import start_round
from testbed.waiting import TIMEOUT_S
from tests.bot.running import RunBot, choose_public_address
from tests.bot.telegram.links import launch_data

pytestmark = pytest.mark.slow

MALFORMED_STATUSES: Final = {
    "POST /telegram": 200,
    "POST /page/guess": 400,
    "POST /page/round": 400,
    "POST /console/run": 403,
    "POST /console/sign-out": 403,
}
STREAMS: Final = ("POST /page/stream", "GET /console/rooms-stream", "GET /console/room-stream")
ROUTES: Final = (*MALFORMED_STATUSES, *STREAMS)
INCOMPLETE: Final = b"content-length: 100\r\n\r\n{"
OVERSIZED: Final = b"content-length: 2000000\r\n\r\n"


@dataclass(frozen=True, slots=True)
class Client:
    """Sends raw HTTP. ``credentials`` are header lines."""

    port: int
    credentials: str = ""

    async def send(self, route: str, ending: bytes, *, hangs_up: bool = False) -> int | None:
        """Return the status, or None if the server closes the connection without one."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        with closing(writer):
            writer.write(f"{route} HTTP/1.1\r\nhost: bot\r\n{self.credentials}".encode() + ending)
            if hangs_up:
                writer.write_eof()
            line = await asyncio.wait_for(reader.readline(), TIMEOUT_S)
        return int(line.split()[1]) if line else None


def encode_chunked(body: bytes) -> bytes:
    return b"transfer-encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)


@pytest.fixture
async def client(
    run_bot: RunBot,
    telegram: FakeTelegram,
    group: Chat,
    ana: User,
    caplog: pytest.LogCaptureFixture,
) -> AsyncIterator[Client]:
    """Has the credentials for every route. An error in the server's log fails the test."""
    telegram.private(ana)
    address = choose_public_address("webhook")
    async with run_bot(**address) as bot:
        await start_round(bot, group, ana)
        grant = Grant("Olga", is_reader=False, expires_s=int(time.time()) + 600)
        credentials = (
            f"x-telegram-bot-api-secret-token: {bot.webhook_secret}\r\n"
            f"authorization: tma {launch_data(telegram, ana)}\r\n"
            f"cookie: codemojex_console={grant.to_token(bot.signing_key)}\r\n"
        )
        yield Client(int(address["listen"].rpartition(":")[2]), credentials)
    records = caplog.get_records("call") + caplog.records
    assert not [record for record in records if record.levelno >= logging.ERROR]


async def test_unauthenticated_request_is_rejected_before_body_arrives(client: Client) -> None:
    for route in ROUTES:
        assert await Client(client.port).send(route, INCOMPLETE) in {401, 403}, route


async def test_truncated_body_is_not_logged_as_a_bug(client: Client) -> None:
    for route in ROUTES:
        assert await client.send(route, INCOMPLETE, hangs_up=True) is None, route


async def test_stalled_body_times_out(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bot.bodies._TIMEOUT_S", 0.01)
    for route in ROUTES:
        assert await client.send(route, INCOMPLETE) == 400, route


async def test_oversized_body_is_rejected(client: Client) -> None:
    assert await Client(client.port).send("GET /console/enter", OVERSIZED) == 413
    for route in ROUTES:
        assert await client.send(route, OVERSIZED) == 413, route
        assert await client.send(route, encode_chunked(b"x" * (MAX_BODY_BYTES + 1))) == 413, route


async def test_malformed_body_is_not_logged_as_a_bug(client: Client) -> None:
    for route, status in MALFORMED_STATUSES.items():
        for body in (b"form_token=\xff%ff", b"[" * 4_000, b"null", b"{}"):
            assert await client.send(route, encode_chunked(body)) == status, (route, body)
        assert await client.send(route, b"transfer-encoding: chunked\r\n\r\nx\r\n") == 400, route


async def test_websocket_handshake_is_answered_as_plain_http(client: Client) -> None:
    handshake = (
        b"connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n"
        b"sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    )
    assert await Client(client.port).send("GET /console/", handshake) == 401
