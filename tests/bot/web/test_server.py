import asyncio
import resource
import sys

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
