"""The ``demo`` command. It executes the demo as a new program, so the bot never imports it."""

import os
import sys
from typing import Annotated

import typer

Tour = Annotated[bool, typer.Option("--tour", help="Print a scripted game in the terminal.")]


def demo(*, tour: Tour = False) -> None:
    """Play in your browser, against a simulated Telegram. Needs no token, and keeps no data."""
    # Without -P, a bot.py or demo.py in the working directory would hide our packages.
    command = [sys.executable, "-P", "-m", "demo", *(["--tour"] if tour else [])]
    os.execv(sys.executable, command)  # noqa: S606 - our own interpreter
