"""Reverse proxies in front of the bot, and outbound proxies between the bot and Telegram."""

import asyncio
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest
from pydantic import SecretStr

from bot.errors import ProgramError
from bot.settings import load_settings
from bot.telegram.client.api import NotSentError, open_bot
from bot.web.console.access import Grant
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.http_client import open_http
from testbed.ports import reserve_port
from testbed.rounds import start_round
from testbed.servers.hosting import (
    Certificate,
    run_caddy,
    run_microsocks,
    run_nginx,
    run_nginx_site,
)
from testbed.waiting import wait_until
from tests.bot.running import RunBot
from tests.bot.telegram.links import launch_data, read_link

pytestmark = pytest.mark.slow


ROOT: Final = Path(__file__).parents[3]
CREDENTIAL: Final = "hunter2"


@pytest.fixture(autouse=True)
def _no_inherited_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


@pytest.fixture(scope="module")
def socks() -> Iterator[str]:
    with run_microsocks("bot", "hunter2") as port:
        yield f"127.0.0.1:{port}"


async def call_get_me(telegram: FakeTelegram, api_url: str = "") -> None:
    changes = {"telegram_token": SecretStr(telegram.token), "telegram_api": api_url or telegram.url}
    async with open_bot(load_settings().model_copy(update=changes)) as bot:
        await bot.get_me()


async def send_credentials_to_stopped_bot(url: str, log: Path) -> None:
    """Send each kind of credential through a proxy, and wait until it has logged the requests."""
    webhook_headers = {"x-telegram-bot-api-secret-token": CREDENTIAL}
    page_headers = {
        "authorization": f"tma {CREDENTIAL}",
        "x-authorization": f"Bearer {CREDENTIAL}",
        "cookie": f"codemojex_console={CREDENTIAL}",
        "referer": f"{url}/?tgWebAppStartParam={CREDENTIAL}",
    }
    async with open_http(base_url=url, verify=False) as http:
        responses = [
            await http.post("/telegram", headers=webhook_headers),
            await http.get(f"/?tgWebAppStartParam={CREDENTIAL}"),
            await http.get(f"/page/stream?start={CREDENTIAL}", headers=page_headers),
        ]
    assert [response.status_code for response in responses] == [502, 502, 502]
    await wait_until(lambda: "/page/stream" in log.read_text(), "the last request is logged")


async def test_proxy_may_take_six_seconds_to_connect(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def answer_late(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        await asyncio.sleep(6)
        writer.write(b"HTTP/1.1 418 Late\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(answer_late, "127.0.0.1", 0) as proxy:
        _, port = proxy.sockets[0].getsockname()
        monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{port}")
        with pytest.raises(NotSentError, match="the proxy returned HTTP 418"):
            await call_get_me(telegram, "https://telegram.invalid")


async def test_shipped_caddyfile_logs_failed_requests_without_credentials(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    port = reserve_port()
    bot_port = reserve_port()
    url = f"http://127.0.0.1:{port}"
    monkeypatch.setenv("CODEMOJEX_PUBLIC_URL", url)
    caddyfile = (ROOT / "deploy/Caddyfile").read_text().replace(":8080", f":{bot_port}")
    with run_caddy(caddyfile, port) as log:
        await send_credentials_to_stopped_bot(url, log)
        logged = log.read_text()
    assert CREDENTIAL not in logged
    assert "connection refused" in logged


async def test_documented_nginx_site_logs_no_credentials_and_passes_only_webhook_posts(
    certificate: Certificate,
) -> None:
    port = reserve_port()
    bot_port = reserve_port()
    blocks = (ROOT / "docs/deployment.md").read_text().split("```")
    (site,) = [block for block in blocks if "proxy_pass" in block]
    local_values = {
        ":8080": f":{bot_port}",
        "listen 443": f"listen 127.0.0.1:{port}",
        "/etc/letsencrypt/live/bot.example.org/fullchain.pem": str(certificate.file),
        "/etc/letsencrypt/live/bot.example.org/privkey.pem": str(certificate.key),
        "/var/log/nginx/access.log": "log",
    }
    for documented, local in local_values.items():
        site = site.replace(documented, local)
    with run_nginx_site(site, port) as log:
        await send_credentials_to_stopped_bot(f"https://127.0.0.1:{port}", log)
        async with open_http(verify=False) as http:
            assert (await http.get(f"https://127.0.0.1:{port}/telegram")).status_code == 403
        logged = log.read_text()
    assert CREDENTIAL not in logged
    assert "Connection refused" in logged


@pytest.mark.parametrize("upstream_path", ["/", ""], ids=["prefix removed", "prefix kept"])
async def test_webhook_and_event_stream_work_behind_nginx_path_prefix(
    run_bot: RunBot, telegram: FakeTelegram, group: Chat, ana: User, upstream_path: str
) -> None:
    telegram.has_mini_app = True
    bot_port = reserve_port()
    listen = f"127.0.0.1:{bot_port}"
    # With compression, nginx holds back a buffered stream even on loopback.
    rules = f"gzip on; gzip_types *; proxy_pass http://{listen}{upstream_path};"
    with run_nginx(f"location /game/ {{ {rules} }}") as port:
        public_url = f"http://127.0.0.1:{port}/game"
        async with (
            run_bot(listen=listen, public_url=public_url, update_mode="webhook") as bot,
            open_http(base_url=public_url) as http,
        ):
            await start_round(bot, group, ana)
            assert (await http.get("/console/enter")).status_code == 200
            headers = {"authorization": f"tma {launch_data(telegram, ana)}"}
            path = f"/page/stream?start={await read_link(group)}"
            async with http.stream("POST", path, headers=headers) as stream:
                async for line in stream.aiter_lines():
                    if "Friday Friends" in line:
                        break
                else:
                    pytest.fail(f"the stream ended with status {stream.status_code}")


async def test_event_streams_work_behind_caddy_with_compression(
    run_bot: RunBot, telegram: FakeTelegram, group: Chat, ana: User
) -> None:
    port = reserve_port()
    url = f"http://127.0.0.1:{port}"
    listen = f"127.0.0.1:{reserve_port()}"
    rules = f"encode gzip {{\nminimum_length 1\n}}\nreverse_proxy {listen}"
    streams = [
        ("POST", "/page/stream"),
        ("GET", "/console/rooms-stream"),
        ("GET", "/console/room-stream"),
    ]
    grant = Grant("Olga", is_reader=True, expires_s=int(time.time()) + 600)
    with run_caddy(f"{{\n}}\n{url} {{\n{rules}\n}}", port):
        async with run_bot(listen=listen, public_url=url) as bot, open_http(base_url=url) as http:
            await start_round(bot, group, ana)
            http.headers["authorization"] = f"tma {launch_data(telegram, ana)}"
            cookie = f"codemojex_console={grant.to_token(bot.signing_key)}"
            http.headers["cookie"] = f"not_codemojex_console=1; {cookie}; theme=dark"
            assert (await http.get("/console/enter")).headers["content-encoding"] == "gzip"
            for method, path in streams:
                async with http.stream(method, path) as stream:
                    assert stream.headers.get("content-encoding") != "gzip"
                    assert (await anext(stream.aiter_lines())).startswith("data:")


@pytest.mark.parametrize(
    ("variable", "scheme"), [("HTTP_PROXY", "socks5"), ("all_proxy", "socks5h")]
)
async def test_socks_proxy_is_used_with_its_password(
    telegram: FakeTelegram, socks: str, monkeypatch: pytest.MonkeyPatch, variable: str, scheme: str
) -> None:
    monkeypatch.setenv(variable, f"{scheme}://bot:hunter2@{socks}")
    await call_get_me(telegram)
    monkeypatch.setenv(variable, f"{scheme}://bot:wrong@{socks}")
    with pytest.raises(NotSentError, match="SOCKS proxy"):
        await call_get_me(telegram)


async def test_https_proxy_overrides_all_proxy_and_is_retried_while_it_is_down(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ALL_PROXY", "127.0.0.1:2")
    monkeypatch.setenv("HTTPS_PROXY", "socks5://127.0.0.1:1")
    with pytest.raises(NotSentError, match=r"SOCKS proxy.*127\.0\.0\.1:1"):
        await call_get_me(telegram, "https://api.telegram.org")
    with pytest.raises(NotSentError, match=r"127\.0\.0\.1:2"):
        await call_get_me(telegram)


async def test_no_proxy_variable_bypasses_the_proxy(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ALL_PROXY", "socks5://127.0.0.1:1")
    monkeypatch.setenv("NO_PROXY", "example.org, 127.0.0.1")
    await call_get_me(telegram)
    assert telegram.calls["getMe", 200] > 0


@pytest.mark.parametrize(
    "proxy",
    [
        "socks4://bot:hunter2@host:1",
        "socks5://host",
        "http://bot:hunter2/@host:1",
        "http://bot:12/hunter2@host:1",
    ],
)
async def test_invalid_proxy_is_rejected_without_leaking_its_password(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch, proxy: str
) -> None:
    monkeypatch.setenv("ALL_PROXY", proxy)
    with pytest.raises(ProgramError, match="ALL_PROXY is invalid: expected") as refused:
        await call_get_me(telegram)
    assert "hunter2" not in str(refused.value)
