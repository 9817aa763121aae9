"""Reads and verifies a backup of any version. See ``formats.py``."""

import asyncio
import csv
import io
import re
import sqlite3
import zlib
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cached_property, partial
from importlib.metadata import version
from pathlib import Path
from typing import IO, Final
from zipfile import BadZipFile, ZipFile
lazy from compression.zstd import ZstdError  # see require_zstandard

import asyncpg
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bot.backup import formats, load, redis_dump
from bot.backup.export import describe_tables
from bot.backup.progress import read_with_progress
from bot.backup.scratch import make_scratch_folder
from bot.errors import ExitCode, ProgramError
from bot.runtime.database import SQLITE_FILE
from bot.runtime.valkey import embedded
from bot.settings import Settings
from engine.lanes.clients import connect
from engine.store import installation
from engine.store.database import Database
from engine.store.errors import find_database_error
from engine.store.sqlite import find_corruption
from engine.store.urls import build_sqlite_url
from migrations.run import apply_migrations, check_revision, open_transaction, read_revision
from migrations.schema import find_newest_revision

_FILE_ERRORS: Final = (
    BadZipFile,
    EOFError,
    KeyError,
    RuntimeError,
    ValueError,
    csv.Error,
    sqlite3.Error,
    zlib.error,
)
_ROW_ERRORS: Final = (asyncpg.DataError, asyncpg.IntegrityConstraintViolationError)


class Backup:
    """An open backup file.

    Attributes:
        checksum: The CRCs of the archive members, which identify this backup.
    """

    def __init__(self, settings: Settings, file: Path, stack: ExitStack) -> None:
        self._settings = settings
        self._file = file
        self._stack = stack
        self._zip = stack.enter_context(ZipFile(stack.enter_context(read_with_progress(file))))
        self._has_snapshot = formats.SNAPSHOT in self._zip.namelist()
        self.manifest: Final = self._read_manifest()
        self.checksum: Final = "-".join(str(member.CRC) for member in self._zip.infolist())

    @cached_property
    def _folder(self) -> Path:
        return self._stack.enter_context(make_scratch_folder(self._settings))

    def _read_manifest(self) -> formats.Manifest:
        if self._has_snapshot:  # only a running bot could write this format
            return formats.Manifest(version="0.5 or older", was_running=True)
        text = self._zip.read(formats.MANIFEST)
        written_by = formats.Versioned.model_validate_json(text).version
        if _parse_version(written_by) > _parse_version(version("codemojex")):
            raise ProgramError(
                f"{self._file} was created by Codemojex {written_by}, which is newer than this "
                f"version ({version('codemojex')}); upgrade first"
            )
        return formats.Manifest.model_validate_json(text)

    def open_keys(self) -> IO[str]:
        """Open the Redis key dump. Call ``check_keys`` first."""
        if self._has_snapshot:
            return (self._folder / formats.KEYS).open()
        return io.TextIOWrapper(self._zip.open(formats.KEYS), "ascii")

    def check_keys(self) -> redis_dump.Contents:
        """Verify the Redis key dump, and describe it. This runs its own event loop."""
        if self._has_snapshot:
            self._convert_snapshot()
        with self.open_keys() as lines:
            contents = redis_dump.check_commands(lines)
        if (expected := self.manifest.redis_commands) is not None:
            check_counts({formats.KEYS: expected}, {formats.KEYS: contents.commands})
        return contents

    def _convert_snapshot(self) -> None:
        folder = self._folder

        async def save_keys(redis_url: str) -> None:
            async with connect(redis_url) as redis:
                with (folder / formats.KEYS).open("w") as lines:
                    await redis_dump.save_keys(redis, lines)

        # Load it as an RDB file, because Valkey would run any commands in an append-only file.
        options = {
            "appendonly": "no",
            "dbfilename": formats.SNAPSHOT,
            "sanitize-dump-payload": "yes",
        }
        self._zip.extract(formats.SNAPSHOT, folder)
        binary = self._settings.find_valkey_server() or embedded.provide_server()
        try:
            with embedded.EmbeddedValkey(folder, binary=binary, options=options) as server:
                asyncio.run(save_keys(server.url))
        except ProgramError as error:
            raise ProgramError(
                f"cannot load the snapshot in {self._file}; restore another backup, or set "
                f"CODEMOJEX_VALKEY_SERVER to the server that wrote it. The cause: {error}"
            ) from None

    async def build_sqlite(self, keys: redis_dump.Contents) -> Path:
        """Return a verified scratch file that has the rows, migrated to the newest schema."""
        file = self._folder / SQLITE_FILE
        if revision := self.manifest.revision:
            self._check_rows(await load.fill_sqlite(file, revision, self._list_tables(revision)))
        else:
            self._zip.extract(SQLITE_FILE, self._folder)
            if corruption := find_corruption(file):
                raise ProgramError(
                    f"the database in {self._file} is damaged ({corruption}); restore an older "
                    "backup"
                )
        database = Database(build_sqlite_url(file))
        async with open_transaction(database) as sql:
            check_revision(f"the database in {self._file}", await self._read_revision(sql))
            await apply_migrations(database, sql)
            await self._check_owner(sql, keys)
        return file

    async def _read_revision(self, sql: AsyncConnection) -> str:
        revision = await read_revision(sql)
        if revision is None:
            raise ValueError("its database is empty")
        return revision

    async def fill_postgres(self, sql: AsyncConnection, keys: redis_dump.Contents) -> None:
        """Load the rows into the empty tables of the newest schema, and verify them."""
        revision = find_newest_revision()
        if self.manifest.revision != revision:
            await load.fill_postgres_from_sqlite(sql, await self.build_sqlite(keys))
            return
        self._check_rows(await load.fill_postgres(sql, self._list_tables(revision)))
        await self._check_owner(sql, keys)

    def _list_tables(self, revision: str) -> dict[str, load.Rows]:
        """Check that the manifest names exactly the tables and columns of its revision."""
        check_revision(f"the database in {self._file}", revision)
        saved = self.manifest.tables
        expected = {name: sorted(each.c.keys()) for name, each in describe_tables(revision).items()}
        if {name: sorted(each.columns) for name, each in saved.items()} != expected:
            raise ValueError(f"its tables are not those of schema revision {revision}")
        return {
            name: load.Rows(table.columns, partial(self._zip.open, formats.name_member(name)))
            for name, table in saved.items()
        }

    def _check_rows(self, counts: Mapping[str, int]) -> None:
        check_counts({name: table.rows for name, table in self.manifest.tables.items()}, counts)

    async def _check_owner(self, sql: AsyncConnection, keys: redis_dump.Contents) -> None:
        found = await installation.find(sql)
        if found is None and keys.has_installation:
            raise ValueError("its database is empty")
        tg_bot_id = self._settings.tg_bot_id
        if found is not None and tg_bot_id not in {None, found.tg_bot_id}:
            raise ProgramError(
                f"{self._file} is a backup of bot {found.tg_bot_id}, but TELEGRAM_TOKEN is for bot "
                f"{tg_bot_id}; use the token that begins with {found.tg_bot_id}",
                ExitCode.USAGE,
            )


@contextmanager
def open_backup(settings: Settings, file: Path) -> Iterator[Backup]:
    """Open a backup, and explain the errors that its content causes within the block.

    Raises:
        ProgramError: If the file is corrupt or from a newer version, if the disk is full, or if
            Python lacks Zstandard.
    """
    formats.require_zstandard()
    try:
        with ExitStack() as stack:
            yield Backup(settings, file, stack)
    except (*_FILE_ERRORS, ZstdError) as error:
        raise _explain(file, str(error)) from None
    except (*_ROW_ERRORS, DBAPIError) as error:
        cause = find_database_error(error)
        if not isinstance(cause, _ROW_ERRORS):
            raise
        raise _explain(file, type(cause).__name__) from None  # its message shows personal data


def _explain(file: Path, reason: str) -> ProgramError:
    return ProgramError(
        f"cannot restore {file} ({reason}); check that it is a complete backup, and that there is "
        "enough disk space to extract it"
    )


def check_counts(saved: Mapping[str, int], found: Mapping[str, int]) -> None:
    """Raise ``ValueError`` with the counts that differ, if any do."""
    differences = [
        f"{name} has {found[name]:,} entries instead of {count:,}"
        for name, count in saved.items()
        if found[name] != count
    ]
    if differences:
        raise ValueError(", and ".join(differences))


def _parse_version(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)]
