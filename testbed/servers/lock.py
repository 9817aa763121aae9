"""Pins the newest matching builds of conda-forge. ``make lock-programs`` runs this."""

import argparse
import asyncio

import rattler

from bot.runtime.valkey.conda_installer import CHANNEL, LOCKED_PLATFORM
from bot.runtime.valkey.embedded import VALKEY
from bot.runtime.valkey.programs import CondaPackage
from testbed.servers.tools import BIOME, POSTGRES, REDIS_7


def _write_lock(package: CondaPackage) -> None:
    # The builds must run on old distributions too, whichever machine writes the lock.
    oldest_system = [
        _make_virtual_package("__unix", "0"),
        _make_virtual_package("__linux", "4.18"),
        _make_virtual_package("__glibc", "2.28"),
    ]
    solution = rattler.solve(
        [CHANNEL],
        [f"{package.name} {package.versions}"],
        platforms=[LOCKED_PLATFORM, "noarch"],
        virtual_packages=oldest_system,
    )
    records = asyncio.run(asyncio.wait_for(solution, timeout=300))
    lines = []
    for record in sorted(records, key=lambda record: record.file_name):
        assert record.sha256 is not None, f"conda-forge lists no hash for {record.file_name}"
        lines.append(f"{record.sha256.hex()}  {record.subdir}/{record.file_name}\n")
    package.lock.write_text("".join(lines))


def _make_virtual_package(name: str, version: str) -> rattler.GenericVirtualPackage:
    return rattler.GenericVirtualPackage(
        rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0")
    )


if __name__ == "__main__":
    argparse.ArgumentParser(description=__doc__).parse_args()
    for package in (VALKEY, POSTGRES, REDIS_7, BIOME):
        _write_lock(package)
