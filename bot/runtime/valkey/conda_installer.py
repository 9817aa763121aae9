"""Installs a conda-forge package and its dependencies.

Usage: ``python conda_installer.py SPEC LOCK FOLDER``

On linux-64, the files pinned in LOCK are installed (one ``SHA256  SUBDIR/FILE`` per line). Other
platforms get the latest build that matches SPEC. This script runs as a subprocess so that rattler's
threads and memory are released afterwards.
"""

import asyncio
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import rattler

CHANNEL: Final = rattler.Channel("conda-forge")
LOCKED_PLATFORM: Final = "linux-64"


def _parse_record(line: str) -> rattler.RepoDataRecord:
    sha256, path = line.split()
    subdir, file = path.split("/")
    stem = file.removesuffix(".conda").removesuffix(".tar.bz2")
    name, version, build = stem.rsplit("-", 2)
    record = rattler.PackageRecord(
        name, version, rattler.BuildString(build), 0, subdir, sha256=bytes.fromhex(sha256)
    )
    return rattler.RepoDataRecord(record, file, CHANNEL.base_url + path, CHANNEL.base_url)


async def _install(spec: str, lock: str, folder: str) -> None:
    # Ignore cleanup errors: if one download fails, others may still be writing to the cache.
    with TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as cache:
        if str(rattler.Subdir.current()) == LOCKED_PLATFORM:
            lines = Path(lock).read_text().splitlines()  # noqa: ASYNC240 - no other task runs
            records = [_parse_record(line) for line in lines]
        else:
            gateway = rattler.Gateway(cache_dir=Path(cache))
            system = rattler.VirtualPackage.detect()
            records = await rattler.solve([CHANNEL], [spec], gateway, virtual_packages=system)
        await rattler.install(
            records, folder, Path(cache), execute_link_scripts=False, show_progress=False
        )


if __name__ == "__main__":
    try:
        asyncio.run(_install(*sys.argv[1:]))
    except Exception as error:  # noqa: BLE001 - rattler's errors have no common base class
        _, _, root_cause = str(error).rpartition("Caused by:")
        sys.exit(" ".join(root_cause.split()))
