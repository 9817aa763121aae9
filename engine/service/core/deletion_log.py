"""Lists /deleteme requests in a file outside the database, so that a restore can repeat them.

The file has one ID per line: those of the deleted players and their private chats. These are our
own IDs, so only an older backup can tell whom they belonged to.
"""

import asyncio
import os
from pathlib import Path

import structlog

from engine.service.core.context import Services
from engine.store import players, rooms

_log = structlog.get_logger(__name__)


async def add_account(services: Services, tg_user_id: int) -> None:
    """Add a user's IDs, if there is a log. Call this before deleting their data.

    A failed write is only logged, because it must not prevent the deletion.
    """
    file = services.deletion_log
    if file is None:
        return
    async with services.database.reading() as sql:
        player_id = await players.find(sql, tg_user_id)
        chat_id = await rooms.find_chat_id(sql, tg_user_id)
    try:
        for id_ in filter(None, (player_id, chat_id)):
            await asyncio.to_thread(_append, file, id_)
    except OSError as error:
        todo = "make that file writable, or set CODEMOJEX_DATA_DIR; a restore may undo the deletion"
        _log.warning("deletion_not_logged", error=str(error), todo=todo)


def _append(file: Path, id_: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("ab", buffering=0) as log:
        log.write(f"\n{id_}".encode())  # a power failure may have cut the last line short
        os.fsync(log.fileno())


def read_ids(file: Path) -> list[str]:
    """Return the IDs in a log, which may not exist.

    Raises:
        OSError: If the file is unreadable.
    """
    try:
        words = file.read_text("utf-8-sig", errors="replace").split()
    except FileNotFoundError:
        return []
    return [word for word in words if word.isalnum()]
