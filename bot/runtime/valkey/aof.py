"""Repairs the embedded Valkey's append-only files (AOF) after a power failure.

Corruption that cannot be repaired safely is reported with recovery instructions. The AOF consists
of a manifest, a base snapshot and incremental command logs: https://valkey.io/topics/persistence/

Incremental files have no checksums, so corruption inside a stored value is not detected.
"""

import filecmp
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Final

import structlog

from bot.errors import ProgramError

FOLDER: Final = "appendonlydir"
COPY: Final = "appendonlydir.damaged"
"""Directory for copies of corrupt files. The next purge deletes it, as it holds personal data."""

_MANIFEST: Final = "appendonly.aof.manifest"
_UNFINISHED_FILES: Final = ("temp-rewriteaof-*.aof", "temp-[0-9]*.rdb")
_MULTI: Final = b"*1\r\n$5\r\nMULTI\r\n"
_EXEC: Final = b"*1\r\n$4\r\nEXEC\r\n"
"""No stored value contains these, because users' text is stored as JSON, without line breaks."""
_CORRUPTION_IN_LOG: Final = re.compile(
    "reading the append only file|Unable to obtain the AOF file|AOF MANIFEST FILE ERROR"
    "|Error reading the RDB base file|Internal error in RDB|RDB has duplicated key"
)

_log = structlog.get_logger(__name__)


def repair(data_dir: Path) -> None:
    """Apply the AOF repairs that cannot lose a completed write. The server must be stopped.

    Raises:
        ProgramError: If a base file is empty or a missing manifest cannot be rebuilt. Valkey would
            start anyway and silently lose data.
    """
    for pattern in _UNFINISHED_FILES:
        for unfinished in data_dir.glob(pattern):  # their personal data would never be purged
            unfinished.unlink()
    folder = data_dir / FOLDER
    bases = _list_files(folder, "base")
    increments = _list_files(folder, "incr")
    if len(bases) == len(increments) == 1:  # with more files (mid-rewrite), the order is ambiguous
        _restore_manifest(folder, bases[0], increments[0])
    has_empty_base = any(base.stat().st_size == 0 for base in bases)
    lacks_manifest = bool(increments) and not (folder / _MANIFEST).exists()
    if has_empty_base or lacks_manifest:
        _keep_copy(folder)
        raise ProgramError(_advise_removal(folder))
    if increments:
        _trim_unfinished_writes(increments[-1])


def _list_files(folder: Path, kind: str) -> list[Path]:
    return sorted(folder.glob(f"appendonly.aof.*.{kind}.???"), key=_read_sequence)


def _read_sequence(file: Path) -> int:
    return int(file.name.split(".")[2])


def _restore_manifest(folder: Path, base: Path, increment: Path) -> None:
    manifest = folder / _MANIFEST
    lines = [
        f"file {base.name} seq {_read_sequence(base)} type b",
        f"file {increment.name} seq {_read_sequence(increment)} type i",
    ]
    if manifest.exists():
        text = manifest.read_text(errors="replace")
        if all(line in text for line in lines) and text.endswith("\n"):
            return
    copy = _keep_copy(folder)
    manifest.write_text("\n".join(lines) + "\n")
    _log.warning("valkey_manifest_restored", file=str(manifest), copy=str(copy))


def _trim_unfinished_writes(increment: Path) -> None:
    """Truncate trailing NUL bytes, and a transaction without its end. Neither was acknowledged.

    Valkey 9.1.0 skips such a transaction but keeps its beginning in the file, and then runs that at
    the next start: https://github.com/valkey-io/valkey/issues/4342
    """
    content = increment.read_bytes()
    size = len(content.rstrip(b"\0"))  # every complete command ends with CRLF
    if (last_multi := content.rfind(_MULTI)) > content.rfind(_EXEC):
        size = last_multi
    if size == len(content):
        return
    copy = _keep_copy(increment.parent)
    os.truncate(increment, size)
    size_bytes = len(content) - size
    _log.warning("valkey_file_trimmed", file=str(increment), bytes=size_bytes, copy=str(copy))


def _keep_copy(folder: Path) -> Path:
    copy = folder.with_name(COPY)
    copy.mkdir(exist_ok=True)
    for file in folder.iterdir():
        target = copy / file.name
        # Skip unchanged files, because a service manager may retry a failed start every few
        # seconds.
        if not target.exists() or not filecmp.cmp(file, target):
            shutil.copy2(file, target)
    return copy


def reject_corrupt_files(data_dir: Path, binary: Path, log: str) -> None:
    """Check whether corrupt AOF files caused a startup failure, and back them up if so.

    Raises:
        ProgramError: If the files are corrupt. The message includes a recovery command and explains
            what data it discards.
    """
    folder = data_dir / FOLDER
    if not _CORRUPTION_IN_LOG.search(log) or _is_of_other_version(folder, log):
        return
    _keep_copy(folder)
    increments = _list_files(folder, "incr")
    checker = _find_checker(binary)
    if not increments or checker is None:
        raise ProgramError(_advise_removal(folder))
    # Check the incremental file directly. The Valkey log suggests passing the manifest, but
    # valkey-check-aof 9.1.0 fails on it.
    newest = increments[-1]
    lost_bytes = _count_unreadable_bytes(checker, newest)
    if not lost_bytes:
        raise ProgramError(_advise_removal(folder))
    command = shlex.join([checker, "--fix", str(newest)])
    raise ProgramError(
        f"the embedded Valkey's append-only file is damaged; run `{command}`, answer y, and "
        f"restart. This discards the last {lost_bytes:,} of its {newest.stat().st_size:,} bytes, "
        "including any unscored guesses and queued updates stored there. "
        f"{_describe_remains(folder)}"
    )


def _is_of_other_version(folder: Path, log: str) -> bool:
    """Return whether startup failed because an incompatible server version wrote the files.

    Redis reports "Bad file format" for a valid base file written by Valkey, and vice versa.
    """
    for base in _list_files(folder, "base"):
        has_signature = base.read_bytes().startswith((b"REDIS", b"VALKEY"))
        if has_signature and f"Bad file format reading the append only file {base.name}" in log:
            return True
    return "Can't handle RDB format version" in log


def _find_checker(binary: Path) -> str | None:
    for name in ("valkey-check-aof", "redis-check-aof"):
        if checker := shutil.which(str(binary.with_name(name))):
            return checker
    return None


def _count_unreadable_bytes(checker: str, increment: Path) -> int:
    report = subprocess.run([checker, increment], capture_output=True, check=False)  # noqa: S603 - Valkey's own program
    difference = re.search(rb"diff=(\d+)", report.stdout)
    return int(difference[1]) if difference else 0


def _advise_removal(folder: Path) -> str:
    command = shlex.join(["rm", "-r", str(folder)])
    return (
        f"the embedded Valkey's data files are damaged or incomplete; run `{command}` and restart. "
        f"This discards all unscored guesses and queued updates. {_describe_remains(folder)}"
    )


def _describe_remains(folder: Path) -> str:
    return f"Rounds and scores are kept. A copy of the files is in {folder.with_name(COPY)}"
