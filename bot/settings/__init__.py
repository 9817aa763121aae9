"""Loads settings from environment variables and ``.env``."""

import getpass
import os
import re
import shlex
from pathlib import Path

from pydantic import ValidationError

from bot.errors import ExitCode, ProgramError
from bot.settings.env_file import locate_variable
from bot.settings.model import PREFIX, Settings
from bot.settings.storage import check_ownership

__all__ = ["Settings", "find_login_name", "load_settings"]


def find_login_name() -> str:
    """Return the user's login name. Under ``sudo``, return the original user's name."""
    try:
        return os.environ.get("SUDO_USER") or getpass.getuser()
    except KeyError, OSError:  # in a container, the UID may have no passwd entry
        return f"user {os.getuid()}"


def load_settings(data_dir: Path | None = None) -> Settings:
    """Load settings from the environment. ``data_dir`` overrides CODEMOJEX_DATA_DIR.

    Raises:
        ProgramError: If a setting is invalid or the data files belong to another user.
    """
    try:
        settings = Settings()  # type: ignore[call-arg] # mypy misses defaults of aliased fields
    except ValidationError as error:
        # The message must not show the value, which may be a secret.
        problem = error.errors(include_url=False, include_input=False)[0]
        name = str(problem["loc"][0])
        variable = locate_variable(name if name.isupper() else PREFIX + name.upper())
        reason = problem["msg"].removeprefix("Value error, ")
        raise ProgramError(f"{variable} is invalid: {reason}", ExitCode.USAGE) from None
    if data_dir is not None:
        settings = settings.model_copy(update={"data_dir": data_dir})
    _reject_unexpanded(settings.data_dir, "--data-dir" if data_dir else "CODEMOJEX_DATA_DIR")
    if settings.sqlite_file:
        _reject_unexpanded(settings.sqlite_file, "DATABASE_URL")
    if settings.redis_url is None or settings.database_url is None:
        check_ownership(settings.data_dir, settings.for_up().data_dir)
    return settings


def _reject_unexpanded(path: Path, setting: str) -> None:
    """Reject ``~`` and ``$NAME``. Expanding them would abandon any data under the literal path."""
    if re.search(r"^/?~|\$[A-Za-z_{(]", str(path)):
        raise ProgramError(
            f"{locate_variable(setting)} contains a ~ or $ that no shell has expanded; write out "
            f"the absolute path, and move any data in {shlex.quote(str(path.absolute()))} there",
            ExitCode.USAGE,
        )
