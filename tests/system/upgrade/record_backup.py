"""Plays a short game, and saves this version's backup of it in ``backups/``.

A release runs this once: ``python -m tests.system.upgrade.record_backup``. Every later version
restores the file in ``test_backups.py``, so never change or delete one.
"""

import argparse
import asyncio
import subprocess
import sys
import tempfile
from importlib.metadata import version
from pathlib import Path
from typing import Final

from bot.runtime.logs import configure_logs
from engine.game.model import Account
from engine.service.operators.actions import set_global_pause, set_room_limits
from testbed.room import ANA, OLGA, Room, score_all
from tests.bot.running import HOME, open_home

BACKUPS: Final = Path(__file__).with_name("backups")
WINNER: Final = Account(2, "Benedikta")
TIME_ZONE: Final = "Asia/Kolkata"
CEILING: Final = 7


async def play(folder: Path) -> None:
    """Leave a won round, and an open one whose only guess waits because scoring is paused."""
    async with open_home(folder / HOME) as services:
        room = Room(services)
        await room.post(f"/settings {TIME_ZONE}")
        await room.post("/newgame easy 60")
        await room.post(await room.wrong(), ANA)
        await room.post(await room.secret(), WINNER)
        await score_all(services)
        await room.post("/newgame easy 60")
        await set_room_limits(services, OLGA, (await room.round()).room_id, {"ceiling": CEILING})
        await set_global_pause(services, OLGA, is_paused=True)
        await room.post(await room.wrong(), ANA)


if __name__ == "__main__":
    argparse.ArgumentParser(description=__doc__).parse_args()
    configure_logs("warning", "console")
    file = BACKUPS / f"{version('codemojex')}.zip"
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(play(Path(folder)))
        command = [sys.executable, "-m", "bot.cli", "backup", str(file)]
        sys.exit(subprocess.run(command, cwd=folder, env={}, check=False).returncode)
