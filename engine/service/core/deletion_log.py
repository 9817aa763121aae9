"""Lists /deleteme requests in a file outside the database, so that older data can't undo them.

Each line names a row that identified a user: a player, a private chat or an entry of an ignore
list. The lines consist of our own IDs, so only an older copy of the data can tell whom they
belonged to. A user who returns gets new rows, which no line names.
"""

import asyncio
import os
import re
from pathlib import Path
from typing import Final, NamedTuple

import structlog

from engine.ids import CHAT, PLAYER
from engine.service.core.context import Services
from engine.store import bans, players, rooms

_ID: Final = "[0-9A-Za-z]{11}"

_log = structlog.get_logger(__name__)


class DeletedRows(NamedTuple):
    """The content of a deletion log. ``ids`` are those of players and of private chats."""

    ids: list[str]
    ignore_entries: set[bans.IgnoreEntry]


async def add_account(services: Services, tg_user_id: int) -> None:
    """Add a user's rows, if there is a log. Call this before deleting their data.

    A failed write is only logged, because it must not prevent the deletion.
    """
    file = services.deletion_log
    if file is None:
        return
    async with services.database.reading() as sql:
        player_id = await players.find(sql, tg_user_id)
        chat_id = await rooms.find_chat_id(sql, tg_user_id)
        ignore_entries = await bans.list_ignore_entries(sql, tg_user_id)
    lines: list[str] = [id_ for id_ in (player_id, chat_id) if id_]
    lines += [f"{entry.chat_id}@{entry.since_ms}" for entry in ignore_entries]
    try:
        await asyncio.to_thread(_append, file, lines)
    except OSError as error:
        todo = "make that file writable, or set CODEMOJEX_DATA_DIR; a restore may undo the deletion"
        _log.warning("deletion_not_logged", error=str(error), todo=todo)


def _append(file: Path, lines: list[str]) -> None:
    # A line break also comes first, because a power failure may have cut the last line short.
    text = "\n".join(["", *lines, ""])
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("ab") as log:
        log.write(text.encode())
        log.flush()
        os.fsync(log.fileno())


def read(file: Path) -> DeletedRows:
    """Read a log, which may not exist. Damaged lines are skipped.

    Raises:
        OSError: If the file is unreadable.
    """
    try:
        text = file.read_text("ascii", errors="replace")
    except FileNotFoundError:
        text = ""
    ignore_entries = re.findall(rf"({CHAT}{_ID})@(\d{{13}})", text)
    return DeletedRows(
        ids=re.findall(f"(?:{PLAYER}|{CHAT}){_ID}(?!@)", text),
        ignore_entries={bans.IgnoreEntry(id_, int(since_ms)) for id_, since_ms in ignore_entries},
    )
