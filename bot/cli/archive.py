"""The backup format: a zip archive with a manifest, the SQLite database and a Redis key dump."""

import asyncio
import json
import os
import re
import sqlite3
import zlib
from contextlib import closing
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from zipfile import ZIP_DEFLATED, BadZipFile, ZipFile

from bot.errors import ProgramError
from bot.runtime import redis_dump, valkey
from bot.runtime.startup import SQLITE_FILE
from bot.settings import Settings
from engine.lanes.clients import connect
from engine.store.sqlite import find_corruption

_MANIFEST: Final = "manifest.json"
_KEYS: Final = "redis.jsonl"
_SNAPSHOT: Final = "valkey.rdb"
"""Backups of versions 0.2 to 0.5 hold this file instead of the manifest and the key dump."""
_READ_ERRORS: Final = (
    OSError,
    BadZipFile,
    zlib.error,
    EOFError,
    KeyError,
    RuntimeError,
    ValueError,
)


@dataclass(frozen=True, slots=True)
class Unpacked:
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


def pack(settings: Settings, redis_url: str, folder: Path, *, is_running: bool) -> Path:
    """Back up the embedded Valkey and SQLite into an empty directory and return the archive path.

    Raises:
        ProgramError: If the database is corrupt.
    """
    original = settings.data_dir / SQLITE_FILE
    corruption = find_corruption(original)
    if corruption is not None:
        raise ProgramError(
            f"backup failed: {original} is damaged ({corruption}); keep your existing backups and "
            "restore the latest one"
        )
    # Save the queue first. Scoring moves guesses from the queue to the database, so the opposite
    # order could miss a guess in both copies.
    job_count = _save_keys(settings, redis_url, folder)
    with closing(sqlite3.connect(original)) as source:  # noqa: SIM117 - clearer when nested
        with closing(sqlite3.connect(folder / SQLITE_FILE)) as copy:
            source.backup(copy)
    manifest = {"version": version("codemojex"), "was_running": is_running, "jobs": job_count}
    file = folder / "backup.zip"
    with file.open("wb") as output:
        with ZipFile(output, "w", ZIP_DEFLATED) as archive:
            archive.writestr(_MANIFEST, json.dumps(manifest))
            archive.write(folder / _KEYS, _KEYS)
            archive.write(folder / SQLITE_FILE, SQLITE_FILE)
        output.flush()
        os.fsync(output.fileno())
    return file


def _save_keys(settings: Settings, redis_url: str, folder: Path) -> int:
    """Dump the Redis keys into ``folder`` and return the number of queued guesses and updates.

    The live data keeps changing, so for consistency we load a snapshot into a temporary server and
    dump that instead.
    """
    home = settings.data_dir
    try:
        with valkey.save_snapshot(home, redis_url).open("rb") as snapshot:
            valkey.place_snapshot(folder, snapshot)
    finally:
        # Delete the snapshot, because /deleteme cannot remove personal data from it.
        (home / valkey.SNAPSHOT).unlink(missing_ok=True)
    binary = settings.valkey_server or valkey.choose_server(home)
    with valkey.EmbeddedValkey(folder, binary=binary) as server:
        return _dump_keys(server.url, folder)


def _dump_keys(redis_url: str, folder: Path) -> int:
    redis_dump.save_keys(redis_url, folder / _KEYS)
    return asyncio.run(_count_jobs(redis_url))


async def _count_jobs(redis_url: str) -> int:
    async with connect(redis_url) as redis:
        return await redis_dump.count_jobs(redis)


def unpack(settings: Settings, file: Path, folder: Path) -> Unpacked:
    """Extract a backup into ``folder`` and validate it.

    Raises:
        ProgramError: If the file is unreadable, corrupt or from a newer version, or if the
            disk is full.
    """
    try:
        with ZipFile(file) as archive:
            unpacked = _extract(settings, archive, folder)
    except _READ_ERRORS as error:
        raise ProgramError(
            f"cannot restore {file} ({error}); check that it is a complete backup, and that there "
            "is enough disk space to extract it"
        ) from None
    corruption = find_corruption(unpacked.database)
    if corruption is not None:
        raise ProgramError(
            f"the database in {file} is damaged ({corruption}); restore an older backup"
        )
    return unpacked


def _extract(settings: Settings, archive: ZipFile, folder: Path) -> Unpacked:
    if _SNAPSHOT in archive.namelist():
        manifest = _convert_snapshot(settings, archive, folder)
    else:
        manifest = _extract_keys(archive, folder)
    archive.extract(SQLITE_FILE, folder)
    redis_dump.check_commands(folder / _KEYS)
    return Unpacked(
        database=folder / SQLITE_FILE,
        keys=folder / _KEYS,
        was_running=manifest["was_running"],
        job_count=manifest["jobs"],
        checksum="-".join(str(member.CRC) for member in archive.infolist()),
    )


def _extract_keys(archive: ZipFile, folder: Path) -> dict[str, Any]:
    """Extract the key dump into ``folder``, and return the manifest."""
    manifest: dict[str, Any] = json.loads(archive.read(_MANIFEST))
    if _parse_version(manifest["version"]) > _parse_version(version("codemojex")):
        raise ProgramError(
            f"{archive.filename} was created by Codemojex {manifest['version']}, which is newer "
            f"than this version ({version('codemojex')}); upgrade first"
        )
    archive.extract(_KEYS, folder)
    return manifest


def _convert_snapshot(settings: Settings, archive: ZipFile, folder: Path) -> dict[str, Any]:
    """Dump the keys of the archive's snapshot into ``folder``, and return a manifest for them."""
    # Load it as an RDB file, because Valkey would run any commands in an append-only file.
    options = {"appendonly": "no", "dbfilename": _SNAPSHOT, "sanitize-dump-payload": "yes"}
    with TemporaryDirectory(dir=folder) as name:
        scratch = Path(name)
        archive.extract(_SNAPSHOT, scratch)
        binary = settings.valkey_server or valkey.provide_server()
        try:
            with valkey.EmbeddedValkey(scratch, binary=binary, options=options) as server:
                job_count = _dump_keys(server.url, folder)
        except ProgramError as error:
            raise ProgramError(
                f"cannot load the snapshot in {archive.filename}; restore another backup, or set "
                f"CODEMOJEX_VALKEY_SERVER to the server that wrote it. The cause: {error}"
            ) from None
    return {"was_running": True, "jobs": job_count}  # only a running bot could write this format


def _parse_version(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)]
