"""Repeats the logged /deleteme requests on data that may be older than they are."""

from pathlib import Path

import typer

from bot.errors import ProgramError
from bot.settings import Settings
from engine.service import privacy
from engine.service.core import deletion_log
from engine.service.core.context import Services
from engine.service.core.deletion_log import DeletedRows


def find_log(settings: Settings) -> Path:
    """Return the path of the deletion log, given ``Settings.for_up()``.

    The log lies outside the data directory of those settings, because the operator moves that
    directory aside for a restore.
    """
    return settings.data_dir.absolute().with_name("deleted-players")


def read_log(file: Path) -> DeletedRows:
    """Read the deletion log, or raise ``ProgramError`` if it exists but is unreadable."""
    try:
        return deletion_log.read(file)
    except OSError as error:
        raise ProgramError(
            f"cannot read {file} ({error.strerror}), which lists the players who have deleted "
            "their data; run this command as the user who runs the bot, or set CODEMOJEX_DATA_DIR"
        ) from None


async def repeat(services: Services, logged: DeletedRows) -> None:
    """Delete the logged users whom the database still has, and print their number."""
    if count := await privacy.repeat_deletions(services, logged):
        typer.echo(f"Players deleted again, because they sent /deleteme later: {count}.")


def warn_if_empty(file: Path, logged: DeletedRows) -> None:
    """Warn after a restore if the log is missing or empty, because deleted players may be back."""
    if not any(logged):
        typer.echo(
            f"The deletion log {file} is missing or empty. If a player has sent /deleteme since "
            "the backup, their data is back. To delete it again, append the bot's previous "
            "deleted-players file to that log before you start the bot. "
            "See docs/backups.md#the-deletion-log"
        )
