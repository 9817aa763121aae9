"""Remembers the data directory of each bot that this user runs on the default SQLite file.

The default data directory is relative. In another working directory, ``codemojex up`` would
therefore create an empty game, and answer the real groups from it. ``codemojex restore`` would put
the game where the bot doesn't look for it.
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
from engine.store.sqlite import CorruptFileError


async def claim_data_dir(settings: Settings, *, is_chosen: bool) -> None:
    """Remember the data directory of this bot.

    If the operator has chosen the directory (``is_chosen``), it doesn't replace a remembered
    directory that still has a game.

    Raises:
        ProgramError: If the default data directory has no game, but the remembered one does.
    """
    link = _find_link(settings)
    if link is None:
        return
    here = settings.data_dir.absolute()
    if settings.database_url is not None:
        if link.resolve() == here.resolve():  # the game has moved to that database
            with suppress(OSError):
                link.unlink()
        return
    if os.access(link / SQLITE_FILE, os.R_OK):
        if is_chosen:
            return
        is_empty = not await find_sqlite_bot_id(here)
        if is_empty and await find_sqlite_bot_id(link.readlink()) == settings.tg_bot_id:
            raise ProgramError(_explain(link.readlink().parent, here.parent), ExitCode.USAGE)
    _save_link(link, here)


def reject_stray_restore(settings: Settings) -> None:
    """Refuse the default data directory if a remembered one has been emptied for a restore.

    The wrong directory has no ``.env`` file, so without a token this checks every bot of this user.

    Raises:
        ProgramError: If the restore belongs in another directory.
    """
    if settings.database_url is not None:
        return
    here = settings.data_dir.resolve()
    remembered = [link.resolve() for link in _list_links(settings.tg_bot_id)]
    if here in remembered:
        return
    for folder in remembered:
        if os.access(folder.parent, os.F_OK) and not os.access(folder / SQLITE_FILE, os.F_OK):
            raise ProgramError(_explain_restore(folder.parent, here.parent), ExitCode.USAGE)


async def remember_restore(settings: Settings) -> None:
    """Remember the directory of a restored game, if the bot's previous directory has none."""
    if settings.database_url is not None:
        return
    here = settings.data_dir.absolute()
    if tg_bot_id := await find_sqlite_bot_id(here):
        for link in _list_links(tg_bot_id):
            if not await _has_game(link):
                _save_link(link, here)


async def _has_game(folder: Path) -> bool:
    """Return whether a bot has used the database in a directory. Return False if it is damaged."""
    with suppress(ProgramError, CorruptFileError):
        return os.access(folder / SQLITE_FILE, os.R_OK) and bool(await find_sqlite_bot_id(folder))
    return False


def _save_link(link: Path, folder: Path) -> None:
    with suppress(OSError):  # the home directory may be read-only
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(folder)


def _list_links(tg_bot_id: int | None) -> list[Path]:
    """Return the symlinks of one bot on any Bot API server, or those of all bots."""
    try:
        return sorted(user_state_path("codemojex").glob(f"{tg_bot_id or '*'}-*"))
    except RuntimeError:  # this user has no home directory
        return []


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


def _explain_restore(first: Path, here: Path) -> str:
    return (
        f"the bot keeps its game in {first}, and wouldn't find one that is restored here; run "
        f"this command where you start the bot, or set CODEMOJEX_DATA_DIR={shlex.quote(str(first))}"
        f". To restore here anyway, set CODEMOJEX_DATA_DIR={shlex.quote(str(here))}"
    )
