import asyncio
import resource
import sys
from urllib.parse import urlencode

import pytest
from starlette.applications import Starlette

from bot.web.server import serve


@pytest.mark.skipif(sys.platform != "linux", reason="macOS may refuse its own hard limit")
async def test_server_raises_the_default_open_file_limit() -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    _, hard_limit = limits
    resource.setrlimit(resource.RLIMIT_NOFILE, (1_024, hard_limit))
    try:
        async with serve("127.0.0.1:0", Starlette()):
            assert resource.getrlimit(resource.RLIMIT_NOFILE) == (hard_limit, hard_limit)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


async def test_malformed_request_writes_no_log_line(caplog: pytest.LogCaptureFixture) -> None:
    async with serve("127.0.0.1:0", Starlette()) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"nonsense\r\n\r\n")
        assert b"400" in await reader.readline()
        writer.close()
    assert not caplog.records


async def read_status(target: str, headers: str = "") -> int:
    """Send a raw request to an app without routes, which responds with 404 if it is reached."""
    async with serve("127.0.0.1:0", Starlette()) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(f"GET {target} HTTP/1.1\r\nHost: bot\r\n{headers}\r\n".encode())
        _, status, *_ = (await reader.readline()).split()
        writer.close()
    return int(status)


@pytest.mark.parametrize(
    ("target", "headers"),
    [
        pytest.param("/" + "a" * 3_000, "", id="long path"),
        pytest.param("/?" + "a" * 3_000, "", id="long query"),
        pytest.param("/?" + "a&" * 100, "", id="many fields"),
        pytest.param("/%%%", "", id="malformed escapes"),
        pytest.param("/", "a: b\r\n" * 200, id="many headers"),
        pytest.param("/", f"Cookie: {'a' * 9_000}\r\n", id="long header"),
        pytest.param("/", f"Connection: {'a,' * 100}\r\n", id="many connection options"),
    ],
)
async def test_expensive_request_is_rejected_before_routing(target: str, headers: str) -> None:
    assert await read_status(target, headers) == 400


async def test_largest_legitimate_request_reaches_the_app() -> None:
    query = urlencode({"verb": "delete_dead", "search": "🧩" * 128, "kind": "all"})
    headers = f"Cookie: {'a' * 8_000}\r\n" + "X-Added-By-Proxy: yes\r\n" * 60
    assert await read_status(f"/game/console/confirm?{query}", headers) == 404
