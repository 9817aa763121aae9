"""The backup format: a zip archive with a manifest, a Redis key dump and a CSV file per table.

Versions up to 0.23.0 wrote a SQLite file instead of the tables. ``bot/cli/backup_reader.py`` reads
all formats.
"""

import io
from datetime import UTC, datetime
from importlib.metadata import version
from typing import IO, Final
from zipfile import ZIP_ZSTANDARD, ZipFile

from pydantic import BaseModel, ConfigDict

from bot.runtime import redis_dump
from engine.lanes import RedisClient
from engine.store.database import Database
from migrations.export import Snapshot, open_snapshot

MANIFEST: Final = "manifest.json"
KEYS: Final = "redis.jsonl"
_COMPRESSION_LEVEL: Final = 1
"""Higher levels take longer, and make these rows hardly smaller."""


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
    """Describes a backup. Older ones have only the version and ``was_running``.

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


async def write(
    output: IO[bytes], redis: RedisClient, database: Database, *, was_running: bool
) -> None:
    """Stream a backup into ``output``.

    Raises:
        ProgramError, CorruptFileError, WrongSchemaError: If a server's data can't be copied whole.
    """
    taken_at = datetime.now(UTC)
    with (
        ZipFile(output, "w", ZIP_ZSTANDARD, compresslevel=_COMPRESSION_LEVEL) as archive,
        io.TextIOWrapper(archive.open(KEYS, "w", force_zip64=True), "ascii") as keys,
    ):
        # Save the queues first. Scoring moves guesses from there to the database, so the opposite
        # order could miss a guess in both copies.
        redis_commands = await redis_dump.save_keys(redis, keys)
        async with open_snapshot(database) as snapshot:
            redis_commands += await redis_dump.save_deletions(redis, keys)
            keys.close()
            tables = await _write_tables(archive, snapshot)
        manifest = Manifest(
            version=version("codemojex"),
            was_running=was_running,
            taken_at=taken_at,
            revision=snapshot.revision,
            redis_commands=redis_commands,
            tables=tables,
        )
        archive.writestr(MANIFEST, manifest.model_dump_json(indent=2))


async def _write_tables(archive: ZipFile, snapshot: Snapshot) -> dict[str, SavedTable]:
    tables = {}
    for name, table in snapshot.tables.items():
        with archive.open(name_member(name), "w", force_zip64=True) as member:
            rows = await snapshot.export(table, member.write)
        tables[name] = SavedTable(columns=table.c.keys(), rows=rows)
    return tables
