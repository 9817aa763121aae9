"""The backup formats. Each is a zip archive, and every later version must restore it.

* 0.2 to 0.5: an RDB snapshot and a SQLite file.
* 0.6 to 0.22: a manifest, a Redis key dump and a SQLite file. Scores in the dump are JSON numbers.
* 0.23: the same, but scores are strings.
* Since 0.24: a CSV file per table replaces the SQLite file, and Zstandard replaces Deflate.
"""

from datetime import datetime
from importlib import import_module
from typing import Final

from pydantic import BaseModel, ConfigDict

from bot.errors import ProgramError

MANIFEST: Final = "manifest.json"
KEYS: Final = "redis.jsonl"
SNAPSHOT: Final = "valkey.rdb"


class SavedTable(BaseModel):
    """The columns of a table's CSV file, in order, and the number of its rows."""

    model_config = ConfigDict(frozen=True)

    columns: list[str]
    rows: int


class Versioned(BaseModel):
    """The part of a manifest that every later format will have too."""

    model_config = ConfigDict(frozen=True, hide_input_in_errors=True)

    version: str


class Manifest(Versioned):
    """Describes a backup. Older backups have only the version and ``was_running``.

    Attributes:
        was_running: Whether the bot was running, so that the chats have seen a later state.
        redis_commands: The number of lines in the key dump.
    """

    was_running: bool
    taken_at: datetime | None = None
    revision: str | None = None
    redis_commands: int | None = None
    tables: dict[str, SavedTable] = {}


def name_member(table_name: str) -> str:
    """Return the name of a table's file in the archive."""
    return f"tables/{table_name}.csv"


def require_zstandard() -> None:
    """Raise ``ProgramError`` if this Python was built without Zstandard, which is optional."""
    try:
        import_module("compression.zstd")
    except ImportError:
        raise ProgramError(
            "this Python lacks the module compression.zstd, which `backup` and `restore` need; "
            "install Python as in docs/compatibility.md, or rebuild it with the headers of libzstd "
            "(libzstd-dev), and then reinstall Codemojex"
        ) from None
