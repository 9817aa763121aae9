"""Finds environment variables that were probably meant to be settings."""

import difflib
import os
import re
from typing import Final

from bot.errors import ExitCode, ProgramError
from bot.settings.env_file import locate_variable
from bot.settings.model import PREFIX, SETTING_NAMES

_DISTINCTIVE_NAMES: Final = frozenset(
    {
        "CALLS_PER_SECOND",
        "GUESS_DAYS",
        "OPERATOR_CHAT",
        "PLAYER_CAP",
        "READ_GROUPS",
        "REDIS_MAY_LOSE_GUESSES",
        "REDIS_REPLICAS",
        "ROOM_CAP",
        "ROOM_CEILING",
    }
)
"""Names that are ours even without the prefix. Others, such as LOG_LEVEL, could be anybody's."""
_SERVICE_VARIABLE: Final = re.compile(
    r"^\w+_(SERVICE_(HOST|PORT)|PORT_\d+_|PORT=(tcp|udp|sctp)://)"
)
"""Matches https://kubernetes.io/docs/concepts/services-networking/service/#environment-variables."""


def reject_misspelt(*settings: str) -> None:
    """Catch typos such as ``DATABSE_URL``, which would silently leave a default in effect.

    Raises:
        ProgramError: If a variable is a near miss of one of ``settings``.
    """
    for name in _list_other_variables():
        for setting in settings:
            if os.environ[name] and _is_near_miss(name, setting):
                problem = (
                    f"{locate_variable(name)} is not a setting; rename it to {setting}, or unset it"
                )
                raise ProgramError(problem, ExitCode.USAGE)


def _is_near_miss(name: str, setting: str) -> bool:
    """Return whether a variable was probably meant to be ``setting``.

    Names without our prefix may belong to other programs, so they must match more closely.
    """
    typed = name.upper()
    is_unset = not os.environ.get(setting)
    if PREFIX + typed == setting:
        return is_unset and typed in _DISTINCTIVE_NAMES
    if setting.startswith(PREFIX):
        return typed.startswith(setting) or _count_typos(typed, setting) <= 2
    if setting == "PORT":  # one typo away from too many words
        return is_unset and typed == f"{PREFIX}PORT"
    if any(map(str.isdigit, name)):  # a name like DATABASE_URL2 is probably intentional
        return False
    return is_unset and _count_typos(typed.removeprefix(PREFIX).replace("_BOT_", "_"), setting) <= 1


def _count_typos(typed: str, setting: str) -> int:
    blocks = difflib.SequenceMatcher(a=typed, b=setting).get_matching_blocks()
    shared_count = sum(block.size for block in blocks)
    return max(len(typed), len(setting)) - shared_count


def find_unknown_variables() -> list[str]:
    """Return the ``CODEMOJEX_*`` variables that match no setting."""
    return [name for name in _list_other_variables() if name.startswith(PREFIX)]


def find_unprefixed_variables() -> list[str]:
    """Return the variables, such as LOG_LEVEL, that would be an unset setting with our prefix."""
    unset = {setting for setting in SETTING_NAMES if not os.environ.get(setting)}
    return [name for name in _list_other_variables() if os.environ[name] and PREFIX + name in unset]


def _list_other_variables() -> list[str]:
    """List the variables that are neither a setting nor added by Kubernetes for a service."""
    return sorted(
        name
        for name, value in os.environ.items()
        if name.upper() not in SETTING_NAMES and not _SERVICE_VARIABLE.search(f"{name}={value}")
    )
