"""Reverse proxies in front of the bot, and outbound proxies between the bot and Telegram."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest
from pydantic import SecretStr

from bot.errors import ProgramError
from bot.settings import load_settings
from bot.telegram.api import NotSentError, open_bot
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.http_client import open_http
from testbed.rounds import start_round
from testbed.servers.cluster import find_free_ports
from testbed.servers.hosting import run_microsocks, run_nginx
from tests.bot.running import RunBot
from tests.bot.telegram.links import launch_data, read_link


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


@pytest.mark.parametrize("migrated_database_url", ["sqlite"], indirect=True)
@pytest.mark.parametrize("upstream_path", ["/", ""], ids=["prefix removed", "prefix kept"])
async def test_webhook_and_event_stream_work_below_a_path_of_nginx(
    run_bot: RunBot, telegram: FakeTelegram, group: Chat, ana: User, upstream_path: str
) -> None:
    telegram.has_mini_app = True
    (bot_port,) = find_free_ports(1)
    listen = f"127.0.0.1:{bot_port}"
    # With compression, nginx holds back a buffered stream even on loopback.
    rules = f"gzip on; gzip_types *; proxy_pass http://{listen}{upstream_path};"
    with run_nginx(f"location /game/ {{ {rules} }}") as port:
        public_url = f"http://127.0.0.1:{port}/game"
        async with (
            run_bot(listen=listen, public_url=public_url) as bot,
            open_http(base_url=public_url) as http,
        ):
            await start_round(bot, group, ana)
            assert (await http.get("/console/enter")).status_code == 200
            headers = {"authorization": f"tma {launch_data(telegram, ana)}"}
            path = f"/page/stream?start={await read_link(group)}"
            async with http.stream("GET", path, headers=headers) as stream:
                async for line in stream.aiter_lines():
                    if "Friday Friends" in line:
                        break
                else:
                    pytest.fail(f"the stream ended with status {stream.status_code}")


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


async def test_no_proxy_bypasses_the_proxy(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ALL_PROXY", "socks5://127.0.0.1:1")
    monkeypatch.setenv("NO_PROXY", "example.org, 127.0.0.1")
    await call_get_me(telegram)


@pytest.mark.parametrize(
    "proxy",
    [
        "socks4://bot:hunter2@host:1",
        "socks5://host",
        "http://bot:hunter2/@host:1",
        "http://bot:12/hunter2@host:1",
    ],
)
async def test_unusable_proxy_is_refused_without_its_password(
    telegram: FakeTelegram, monkeypatch: pytest.MonkeyPatch, proxy: str
) -> None:
    monkeypatch.setenv("ALL_PROXY", proxy)
    with pytest.raises(ProgramError, match="ALL_PROXY can't be used: write it as") as refused:
        await call_get_me(telegram)
    assert "hunter2" not in str(refused.value)
