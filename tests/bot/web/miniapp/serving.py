"""Serves the Mini App as the demo does: without Telegram, and signed in as one account."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from bot.quotas import Quota
from bot.web.miniapp.app import MiniApp
from bot.web.server import serve
from demo.local_access import LocalAccess
from engine.game.model import Account, ChatLocation
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.core.telemetry.metrics import ExceededLimit
from engine.service.play.intake import GuessIntake


@asynccontextmanager
async def serve_local_miniapp(
    services: Services, location: ChatLocation, account: Account
) -> AsyncIterator[str]:
    """Serve the Mini App on a free port of loopback, and yield its URL."""
    room = await register_room(services, location)
    access = LocalAccess(services, room.id, account)
    key = secrets.token_bytes(32)
    miniapp = MiniApp(services, GuessIntake(services), access, key, is_in_telegram=False)
    # Raise the rate limit, because one account simulates many fast players.
    miniapp._requests = Quota("1000 per second", services.metrics, ExceededLimit.MINIAPP_RATE)
    stop = asyncio.Event()
    async with serve("127.0.0.1:0", miniapp.app) as port:
        running = asyncio.create_task(miniapp.run(stop))
        try:
            yield f"http://127.0.0.1:{port}/"
        finally:
            stop.set()
            await running
