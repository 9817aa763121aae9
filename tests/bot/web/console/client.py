"""Serves the console for tests and screenshots."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from pydantic import SecretStr
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from bot.monitoring.health import Health
from bot.settings import Settings
from bot.web.app import build_app
from bot.web.console.access import Grant
from bot.web.console.app import Console
from bot.web.server import serve
from engine.service.core.context import Services

SETTINGS: Final = Settings.model_construct(telegram_token=SecretStr("1:test"))


def make_token(*, is_reader: bool = False, valid_s: int = 600) -> str:
    return Grant("Olga", is_reader, int(time.time()) + valid_s).to_token(SETTINGS.signing_key)


@asynccontextmanager
async def serve_console(services: Services) -> AsyncIterator[str]:
    """Serve the console as if behind a proxy that strips ``/game``. Yield its URL."""
    stop = asyncio.Event()
    console = Console(services, SETTINGS, stop)
    app = build_app(Health(services), console=console)

    async def remove_path(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["path"].startswith("/game/"):
            await app({**scope, "path": scope["path"].removeprefix("/game")}, receive, send)
        else:
            await Response(status_code=404)(scope, receive, send)

    async with serve("127.0.0.1:0", remove_path) as port:
        sampling = asyncio.create_task(console.trends.run(stop))
        try:
            yield f"http://127.0.0.1:{port}/game/console/"
        finally:
            stop.set()
            await sampling
