import asyncio
import gc
import resource
import socket
import struct
import sys
import weakref
from collections import Counter
from contextlib import ExitStack, closing, suppress
from typing import Any
from urllib.parse import urlencode

import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from bot.bodies import MAX_BODY_BYTES
from bot.web.server import serve
from testbed.http_client import open_http
from testbed.waiting import TIMEOUT_S, wait_until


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


async def test_requests_start_a_few_per_iteration_and_probes_and_trusted_ones_overtake() -> None:
    paths = [*(f"/{number}" for number in range(60)), "/metricsx", "/health/x"]
    paths += ["/health/live", "/trusted"]
    iteration = 0
    start_iterations: dict[str, int] = {}
    may_respond = asyncio.Event()

    async def slow_app(scope: Scope, receive: Receive, send: Send) -> None:
        start_iterations[scope["path"]] = iteration
        await may_respond.wait()
        await Response()(scope, receive, send)

    async with serve("127.0.0.1:0", slow_app, lambda it: it.url.path == "/trusted") as port:
        with ExitStack() as stack:
            connections = [socket.create_connection(("127.0.0.1", port)) for _ in paths]
            async with open_http() as http:  # once this is rejected, the others have been accepted
                await http.get(f"http://127.0.0.1:{port}/{'a' * 3_000}")
            for path, client in zip(paths, connections, strict=True):  # all in one iteration
                stack.enter_context(client)
                client.sendall(f"GET {path} HTTP/1.1\r\nHost: bot\r\n\r\n".encode())
            async with asyncio.timeout(TIMEOUT_S):
                while len(start_iterations) < len(paths):
                    iteration += 1
                    await asyncio.sleep(0)
            may_respond.set()
    assert start_iterations.pop("/health/live") < start_iterations["/30"]
    assert start_iterations.pop("/trusted") < start_iterations["/30"]
    assert (
        min(start_iterations["/metricsx"], start_iterations["/health/x"]) > start_iterations["/30"]
    )
    assert max(Counter(start_iterations.values()).values()) <= 4


@pytest.mark.parametrize(
    ("start", "repeated", "count"),
    [
        (b"Transfer-Encoding: chunked\r\n\r\n", b"1\r\na\r\n", 2_000),
        (b"Content-Length: 9999999\r\n\r\n", b"a", 3_000_000),
        (b"Cookie: ", b"a", 1_000_000),
    ],
    ids=["tiny chunks", "unread body", "header"],
)
async def test_client_that_keeps_sending_is_disconnected(
    start: bytes, repeated: bytes, count: int
) -> None:
    async with serve("127.0.0.1:0", Starlette()) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer), suppress(ConnectionError):
            writer.write(b"POST / HTTP/1.1\r\nHost: bot\r\n" + start + repeated * count)
            await asyncio.wait_for(reader.read(), TIMEOUT_S)  # returns when the server disconnects


async def test_pipelining_client_gets_one_response_and_is_told_to_reconnect() -> None:
    async with serve("127.0.0.1:0", Starlette()) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            writer.write(b"GET / HTTP/1.1\r\nHost: bot\r\n\r\n" * 100)
            responses = await asyncio.wait_for(reader.read(), TIMEOUT_S)
    assert responses.count(b"HTTP/1.1 404") == responses.count(b"connection: close") == 1


async def test_one_connection_can_carry_many_bodies_of_the_largest_size() -> None:
    async def echo(scope: Scope, receive: Receive, send: Send) -> None:
        await Response(await Request(scope, receive).body())(scope, receive, send)

    body = b"a" * MAX_BODY_BYTES
    async with serve("127.0.0.1:0", echo) as port, open_http() as http:
        for _ in range(3):
            assert (await http.post(f"http://127.0.0.1:{port}", content=body)).content == body


async def test_reset_connection_is_released_before_its_keep_alive_timeout() -> None:
    cycles = weakref.WeakSet[Any]()

    async def app(scope: Scope, receive: Receive, send: Any) -> None:
        cycles.add(send.__self__)
        await Response()(scope, receive, send)

    async with serve("127.0.0.1:0", app) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET / HTTP/1.1\r\nHost: bot\r\n\r\n")
        assert b"200" in await reader.readline()
        no_linger = struct.pack("ii", 1, 0)
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, no_linger)
        writer.close()

        def is_released() -> bool:
            gc.collect()
            return not cycles

        await wait_until(is_released, "the request is released", poll_ms=100)
