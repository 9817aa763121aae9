"""Serves and calls the console for tests and screenshots."""

import asyncio
import re
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from httpx import ASGITransport, AsyncClient
from pydantic import SecretStr
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from bot.monitoring.health import Health
from bot.settings import Settings
from bot.web.app import build_app
from bot.web.console.access import Grant
from bot.web.console.app import Console
from bot.web.server import serve
from engine.game.operations import Action, Operator
from engine.service.core.context import Services
from engine.store import history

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


def connect(services: Services, settings: Settings = SETTINGS) -> AsyncClient:
    console = Console(services, settings, asyncio.Event())
    return AsyncClient(transport=ASGITransport(console), base_url="http://bot.example.org/")


async def enter(client: AsyncClient, token: str) -> int:
    response = await client.get("session", headers={"authorization": f"Bearer {token}"})
    return response.status_code


async def read(client: AsyncClient, path: str, **query: str) -> str:
    response = await client.get(path, params=query)
    assert response.status_code == 200, response.text
    return response.text


async def ask(client: AsyncClient, verb: str, **query: str) -> dict[str, str]:
    """Open a confirmation. Return its hidden fields, and its heading as ``question``."""
    page = await read(client, "confirm", verb=verb, **query)
    form = dict(re.findall(r'type="hidden" name="(\w+)" value="(.*?)"', page))
    (heading,) = re.findall("<h1>(.*)</h1>", page)
    return form | {"question": re.sub("</?bdi>", "", heading)}


async def submit(client: AsyncClient, form: dict[str, str], **fields: str) -> int:
    response = await client.post("run", data=form | fields, follow_redirects=True)
    return response.status_code


async def list_console_actions(services: Services) -> list[Action]:
    async with services.database.reading() as sql:
        entries = await history.list_actions(sql, 100)
    return [
        each.action for each in reversed(entries) if each.operator == Operator("Olga", "console")
    ]
