"""Keeps a restore from bringing back the players who sent /deleteme after the backup."""

import typer

from bot.errors import ProgramError
from bot.runtime.database import find_deletion_log
from bot.settings import Settings
from engine.service import privacy
from engine.service.core import deletion_log
from engine.service.core.context import Services


def read_log(settings: Settings) -> list[str]:
    """Return the IDs in the deletion log, or raise ``ProgramError`` if it is unreadable."""
    file = find_deletion_log(settings)
    try:
        return deletion_log.read_ids(file)
    except OSError as error:
        raise ProgramError(
            f"cannot read {file} ({error.strerror}), which lists the players who have deleted "
            "their data; run this command as the user who runs the bot"
        ) from None


async def repeat(services: Services, logged_ids: list[str]) -> None:
    """Delete the logged players from the restored data, and print their number."""
    if count := await privacy.repeat_deletions(services, logged_ids):
        typer.echo(f"Players deleted again, because they sent /deleteme later: {count}.")
