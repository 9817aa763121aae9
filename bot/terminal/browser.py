"""Serves the Mini App for the terminal's player."""

import asyncio
import getpass
import os
import sys
import threading
import webbrowser
from contextlib import AsyncExitStack
from functools import partial
from typing import Final
from urllib.parse import urlsplit

from bot.errors import ProgramError
from bot.terminal.screen import show
from bot.terminal.session import ChatSession, account_of
from bot.web.miniapp.app import serve_local_miniapp
from engine.service.core.context import Services

_PORT: Final = 8642


async def offer_miniapp(services: Services, session: ChatSession, name: str) -> None:
    """Print the Mini App's URL and serve it until cancelled."""
    serve = partial(serve_local_miniapp, services, session.location, account_of(name))
    async with AsyncExitStack() as stack:
        try:
            address = await stack.enter_async_context(serve(_PORT))
        except ProgramError:  # another game has the port
            address = await stack.enter_async_context(serve(port=0))
        show(f"You can play in a browser, too, as the same player: {address}")
        open_browser(address)
        await asyncio.Event().wait()


def open_browser(address: str, *linked_addresses: str) -> None:
    """Open a loopback URL if there is a display. Over SSH, explain how to reach all the URLs."""
    connection = os.environ.get("SSH_CONNECTION")
    if connection is not None:
        tunnel = _build_tunnel_command(connection, [address, *linked_addresses])
        show(f"To reach it from your machine, run there: {tunnel}")
    elif sys.platform == "darwin" or "DISPLAY" in os.environ or "WAYLAND_DISPLAY" in os.environ:
        # Opening may wait for the browser, and must not hold up the end of the game.
        threading.Thread(target=webbrowser.open, args=(address,), daemon=True).start()


def _build_tunnel_command(connection: str, addresses: list[str]) -> str:
    _, _, host, ssh_port = connection.split()
    words = ["ssh"]
    if ssh_port != "22":
        words.append(f"-p {ssh_port}")
    for address in addresses:
        port = urlsplit(address).port
        words.append(f"-L {port}:127.0.0.1:{port}")
    words.append(f"{getpass.getuser()}@{host}")
    return " ".join(words)
