"""The backup format: a zip archive with a manifest, the SQLite database and a Redis key dump.

The data of PostgreSQL is stored as a SQLite file too, so any backup restores into any setup.
"""

import asyncio
import json
import os
import re
import shutil
import zlib
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final, NamedTuple
from zipfile import ZIP_DEFLATED, BadZipFile, ZipFile

from bot.cli.progress import read_with_progress, show_progress
from bot.errors import ProgramError
from bot.runtime import redis_dump, valkey
from bot.runtime.startup import SQLITE_FILE
from bot.settings import Settings
from engine.lanes.clients import connect
from engine.store.sqlite import find_corruption

_MANIFEST: Final = "manifest.json"
KEYS: Final = "redis.jsonl"
_SNAPSHOT: Final = "valkey.rdb"
"""Backups of versions 0.2 to 0.5 hold this file instead of the manifest and the key dump."""
_READ_ERRORS: Final = (
    OSError,
    BadZipFile,
    zlib.error,
    EOFError,
    KeyError,
    RuntimeError,
    TypeError,
    ValueError,
)


class Unpacked(NamedTuple):
    """The contents of an extracted backup.

    Attributes:
        database: Path to the SQLite file.
        keys: Path to the Redis key dump, in the format used by ``redis_dump``.
        was_running: Whether the bot was running during the backup. If so, the messages in the saved
            outbox have probably been sent already.
        job_count: Number of guesses and updates in the key dump.
        checksum: The CRCs of the archive members, used to identify this backup.
    """

    database: Path
    keys: Path
    was_running: bool
    job_count: int
    checksum: str

    @property
    def database_url(self) -> str:
        """The URL of the SQLite file."""
        return f"sqlite:///{self.database}"


def pack(folder: Path, *, was_running: bool) -> Path:
    """Compress the key dump and the SQLite file in ``folder``, and return the archive path."""
    manifest = {"version": version("codemojex"), "was_running": was_running}
    file = folder / "backup.zip"
    with file.open("wb") as output:
        # The default compression level takes over twice as long, to save about a tenth.
        with ZipFile(output, "w", ZIP_DEFLATED, compresslevel=1) as archive:
            archive.writestr(_MANIFEST, json.dumps(manifest))
            archive.write(folder / KEYS, KEYS)
            with (
                read_with_progress("Compressing", folder / SQLITE_FILE) as database,
                archive.open(SQLITE_FILE, "w", force_zip64=True) as member,
            ):
                shutil.copyfileobj(database, member)
        output.flush()
        os.fsync(output.fileno())
    return file


def unpack(settings: Settings, file: Path, folder: Path) -> Unpacked:
    """Extract a backup into ``folder`` and validate it.

    Raises:
        ProgramError: If the file is unreadable, corrupt or from a newer version, or if the
            disk is full.
    """
    try:
        with read_with_progress("Extracting", file) as data, ZipFile(data) as archive:
            unpacked = _extract(settings, archive, folder)
    except _READ_ERRORS as error:
        raise ProgramError(
            f"cannot restore {file} ({error}); check that it is a complete backup, and that there "
            "is enough disk space to extract it"
        ) from None
    with show_progress("Checking the database"):
        corruption = find_corruption(unpacked.database)
    if corruption is not None:
        raise ProgramError(
            f"the database in {file} is damaged ({corruption}); restore an older backup"
        )
    return unpacked


def _extract(settings: Settings, archive: ZipFile, folder: Path) -> Unpacked:
    if _SNAPSHOT in archive.namelist():
        _convert_snapshot(settings, archive, folder)
        was_running = True  # only a running bot could write this format
    else:
        was_running = _read_manifest(archive)["was_running"]
        archive.extract(KEYS, folder)
    archive.extract(SQLITE_FILE, folder)
    return Unpacked(
        database=folder / SQLITE_FILE,
        keys=folder / KEYS,
        was_running=was_running,
        job_count=redis_dump.check_commands(folder / KEYS),
        checksum="-".join(str(member.CRC) for member in archive.infolist()),
    )


def _read_manifest(archive: ZipFile) -> dict[str, Any]:
    manifest: dict[str, Any] = json.loads(archive.read(_MANIFEST))
    if _parse_version(manifest["version"]) > _parse_version(version("codemojex")):
        raise ProgramError(
            f"{archive.filename} was created by Codemojex {manifest['version']}, which is newer "
            f"than this version ({version('codemojex')}); upgrade first"
        )
    return manifest


def _convert_snapshot(settings: Settings, archive: ZipFile, folder: Path) -> None:
    """Dump the keys of the archive's snapshot into ``folder``."""

    async def save_keys(redis_url: str) -> None:
        async with connect(redis_url) as redis:
            await redis_dump.save_keys(redis, folder / KEYS)

    # Load it as an RDB file, because Valkey would run any commands in an append-only file.
    options = {"appendonly": "no", "dbfilename": _SNAPSHOT, "sanitize-dump-payload": "yes"}
    archive.extract(_SNAPSHOT, folder)
    binary = settings.valkey_server or valkey.provide_server()
    try:
        with valkey.EmbeddedValkey(folder, binary=binary, options=options) as server:
            asyncio.run(save_keys(server.url))
    except ProgramError as error:
        raise ProgramError(
            f"cannot load the snapshot in {archive.filename}; restore another backup, or set "
            f"CODEMOJEX_VALKEY_SERVER to the server that wrote it. The cause: {error}"
        ) from None


def _parse_version(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)]
