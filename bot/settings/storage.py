"""Checks that local files can hold game data: they must persist, and belong to this user."""

import os
import shlex
from contextlib import suppress
from pathlib import Path
from typing import Final

from bot.errors import ExitCode, ProgramError

_PLATFORMS: Final = {
    "DYNO": "Heroku",
    "FLY_APP_NAME": "Fly.io",
    "K_SERVICE": "Cloud Run",
    "RAILWAY_ENVIRONMENT_ID": "Railway",
    "RENDER": "Render",
    "IN_CODEMOJEX_IMAGE": "the container",  # set by deploy/Dockerfile
}
"""Hosting platforms with an ephemeral filesystem, keyed by an environment variable they set."""


def reject_if_ephemeral(path: Path, fix: str) -> None:
    """Raise ``ProgramError`` with the advice ``fix`` if this host discards its local files."""
    for variable, platform in _PLATFORMS.items():
        if os.environ.get(variable):
            raise ProgramError(
                f"{platform} discards {path.absolute()} on every deploy ({variable} is set); {fix}",
                ExitCode.USAGE,
            )


def check_ownership(data_dir: Path, home: Path) -> None:
    """Raise ``ProgramError`` if data files are inaccessible because another user owns them.

    This typically happens after a command was run with sudo. ``home`` is the subdirectory of
    ``data_dir`` that has the files.
    """
    modes = {data_dir: os.X_OK, home: os.R_OK | os.W_OK}
    for folder, folders, files in os.walk(home):
        for name in (*folders, *files):
            modes[Path(folder, name)] = os.R_OK | os.W_OK
    chown = ["sudo", "chown", "-R", str(os.getuid()), str(data_dir.absolute())]
    for path, mode in modes.items():
        with suppress(OSError):  # the path may not exist, or Valkey just replaced it
            if not os.access(path, mode) and path.stat().st_uid != os.getuid():
                raise ProgramError(
                    f"{path.absolute()} belongs to another user; run this as that user, or run "
                    f"`{shlex.join(chown)}`"
                )
