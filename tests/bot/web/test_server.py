from __future__ import annotations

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
