"""Loads ``.env``, and explains the lines that are invalid or not in effect."""

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn

from dotenv import dotenv_values, load_dotenv
from dotenv.parser import Binding, parse_stream

from bot.errors import ExitCode, ProgramError

ENV_FILE: Final = Path(".env")
_ENCODING: Final = "utf-8-sig"  # some editors begin a file with a byte order mark
_SERVER_URLS: Final = ("REDIS_URL", "DATABASE_URL")


def load_env_file() -> None:
    """Load ``.env`` without overriding existing environment variables.

    Raises:
        ProgramError: If the file is unreadable or contains an invalid line.
    """
    try:
        if ENV_FILE.is_file() or ENV_FILE.is_symlink():
            _check_env_file()
        load_dotenv(ENV_FILE, encoding=_ENCODING)
    except (OSError, UnicodeDecodeError) as error:
        raise ProgramError(
            f"cannot read {ENV_FILE.absolute()} ({error}); make sure it is a readable UTF-8 file",
            ExitCode.USAGE,
        ) from None


def _check_env_file() -> None:
    """Reject malformed lines that python-dotenv would skip.

    If a DATABASE_URL line were skipped, the bot would start on an empty SQLite database.
    """
    with ENV_FILE.open(encoding=_ENCODING) as file:
        bindings = list(parse_stream(file))
    for binding in bindings:
        has_no_value = binding.key is not None and binding.value is None
        has_open_quote = "\n" in (binding.value or "")  # an unclosed quote swallowed later lines
        if binding.error or has_no_value or has_open_quote:
            _reject_line(binding, "use the format NAME=VALUE, and close quotes on the same line")
    values = dotenv_values(ENV_FILE, encoding=_ENCODING)
    for binding in bindings:
        if binding.key in _SERVER_URLS and binding.value and not values[binding.key]:
            _reject_line(
                binding,
                f"{binding.key} resolves to an empty value; set the variable it references, or "
                "remove the later line that overrides it",
            )


def _reject_line(binding: Binding, fix: str) -> NoReturn:
    """Raise ``ProgramError`` for a ``.env`` line, omitting its content, which may be secret."""
    text = binding.original.string
    blank_lines = text.removesuffix(text.lstrip()).count("\n")
    number = binding.original.line + blank_lines
    raise ProgramError(f"line {number} of {ENV_FILE.absolute()} is invalid: {fix}", ExitCode.USAGE)


def locate_variable(variable: str) -> str:
    """Return the variable's name, plus the path of ``.env`` if it was set there."""
    value = dotenv_values(ENV_FILE, encoding=_ENCODING).get(variable)
    if value is None or value != os.environ.get(variable):
        return variable
    return f"{variable} in {ENV_FILE.absolute()}"


def explain_overrides(problem: str) -> str:
    """Extend an error message if it names a setting whose value in ``.env`` is not in effect."""
    with suppress(OSError, UnicodeDecodeError, ProgramError):  # the file is missing or invalid
        _check_env_file()
        values = dotenv_values(ENV_FILE, encoding=_ENCODING)
        for name in dict.fromkeys(re.findall(r"\w+", problem)):
            if values.get(name) and os.environ.get(name) not in {None, values[name]}:
                problem += f". An exported {name} overrides the one in .env; try `unset {name}`"
    return problem
