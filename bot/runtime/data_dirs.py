"""Remembers the data directory of each bot that this user runs on the default SQLite file.

The default data directory is relative. In another working directory, ``codemojex up`` would
therefore create an empty game, and answer the real groups from it.
"""

import hashlib
import os
import shlex
from contextlib import suppress
from pathlib import Path

from platformdirs import user_state_path

from bot.errors import ExitCode, ProgramError
from bot.runtime.database import SQLITE_FILE, find_sqlite_bot_id
from bot.settings import Settings


async def claim_data_dir(settings: Settings, *, is_chosen: bool) -> None:
    """Remember the data directory. One that the operator has chosen replaces no other.

    Raises:
        ProgramError: If the default data directory has no game, but the remembered one does.
    """
    link = _find_link(settings)
    if link is None or settings.database_url is not None:
        return
    here = settings.data_dir.absolute()
    if os.access(link / SQLITE_FILE, os.R_OK):
        if is_chosen:
            return
        is_empty = not await find_sqlite_bot_id(here)
        if is_empty and await find_sqlite_bot_id(link.readlink()) == settings.tg_bot_id:
            raise ProgramError(_explain(link.readlink().parent, here.parent), ExitCode.USAGE)
    with suppress(OSError):  # the home directory may be read-only
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(here)


def _find_link(settings: Settings) -> Path | None:
    """Return the path of the bot's symlink, or None if this user has no home directory."""
    # Bot IDs are unique only within one Bot API server, which may be a simulator.
    server = hashlib.sha256(settings.telegram_api.encode()).hexdigest()[:8]
    try:
        return user_state_path("codemojex") / f"{settings.tg_bot_id}-{server}"
    except RuntimeError:
        return None


def _explain(first: Path, here: Path) -> str:
    return (
        f"this bot keeps its game in {first}, and would start an empty one here; run it where you "
        f"did before, or set CODEMOJEX_DATA_DIR={shlex.quote(str(first))}. To start from scratch, "
        f"set CODEMOJEX_DATA_DIR={shlex.quote(str(here))}"
    )
