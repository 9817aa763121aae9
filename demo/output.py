"""What the demo prints, and the browser that it opens."""

import getpass
import os
import sys
import threading
import traceback
import webbrowser
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from bot.runtime.logs import bug_listeners

IS_IN_CLONE: Final = Path.cwd() == Path(__file__).resolve().parents[1]
"""Whether the reader can run our ``make`` targets."""
_TOUR: Final = "run `make tour`" if IS_IN_CLONE else "add `--tour`"
_NO_BROWSER: Final = f"No browser here? Press Ctrl-C, and {_TOUR} to see the game as text."


def show(text: str) -> None:
    print(text, flush=True)  # noqa: T201 - a command's output


def show_bugs() -> None:
    """Print each logged bug with its message to standard error. The demo has no real players."""
    bug_listeners.append(traceback.print_exception)


def open_browser(address: str, *linked_addresses: str) -> None:
    """Open a URL in a browser, or suggest the tour. Over SSH, say how to forward the ports."""
    connection = os.environ.get("SSH_CONNECTION")
    has_display = sys.platform == "darwin" or {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys()
    if connection is not None:
        tunnel = _build_tunnel_command(connection, [address, *linked_addresses])
        show(f"To reach it from your machine, run there: {tunnel}")
        show(_NO_BROWSER)
    elif has_display:
        # Opening may wait for the browser, and must not hold up the end of the demo.
        threading.Thread(target=_try_browser, args=(address,), daemon=True).start()
    else:
        show(_NO_BROWSER)


def _try_browser(address: str) -> None:
    if not webbrowser.open(address):
        show(_NO_BROWSER)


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
