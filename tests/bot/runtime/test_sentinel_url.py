from pathlib import Path

import pytest

from bot.errors import ProgramError
from bot.runtime.redis_server import open_redis
from bot.settings import load_settings
from engine.lanes.clients import parse_sentinel_url
from testbed.servers.sentinel import SENTINEL_PASSWORD, run_sentinels


def test_tls_applies_to_all_servers_but_db_number_only_to_primary() -> None:
    url = parse_sentinel_url("rediss+sentinel://ana:p%40ss@one,[::1]:7/game/3?ssl_ca_certs=/ca")
    shared = {"ssl": True, "ssl_ca_certs": "/ca", "username": "ana", "password": "p@ss"}
    assert url.sentinels == [("one", 26_379), ("::1", 7)]
    assert url.primary_options.items() >= (shared | {"db": 3}).items()
    assert url.sentinel_options.items() >= (shared | {"db": 0}).items()


@pytest.mark.parametrize(
    "url",
    [
        "sentinel://:s3cret@one/game",
        "redis+sentinel://:s3cret@one",
        "redis+sentinel://:s3cret@one,/game",
        "redis+sentinel://:s3cret@one:port/game",
        "redis+sentinel://:s3cret@one/game?sentinel_pass=s3cret",
    ],
)
def test_malformed_url_is_rejected(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDIS_URL", url)
    with pytest.raises(ProgramError, match=r"use the format redis\+sentinel://") as raised:
        load_settings()
    assert "s3cret" not in str(raised.value)


@pytest.mark.slow
async def test_error_identifies_invalid_part_of_the_url(tmp_path: Path) -> None:
    async with run_sentinels(tmp_path) as servers:
        advice_by_url = {
            "redis+sentinel://127.0.0.1:1/game": "^[^<]*connecting to 127.0.0.1:1",
            servers.url.replace("/game", "/other"): "compare the service name",
            servers.url.replace("nodes", "wrong"): "add the password",
            servers.url.partition("?")[0]: "sentinel_password=",
            f"redis+sentinel://127.0.0.1:{min(servers.sentinels)}/game": "sentinel_password=",
            f"redis://:{SENTINEL_PASSWORD}@127.0.0.1:{min(servers.sentinels)}": "to a sentinel",
        }
        for url, advice in advice_by_url.items():
            with pytest.raises(ProgramError, match=advice) as raised:
                async with open_redis(url):
                    pass
            assert "s3cret" not in str(raised.value)
