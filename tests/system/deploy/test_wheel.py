"""The wheel works away from the source tree."""

import os
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Final

import pytest

from bot.runtime.valkey import provide_server

pytestmark = pytest.mark.slow


ROOT: Final = Path(__file__).parents[3]
PACKAGES: Final = ("bot", "engine", "migrations")


def list_files(folder: Path) -> set[Path]:
    files = set()
    for package in PACKAGES:
        files |= {path.relative_to(folder) for path in (folder / package).rglob("[!.]*.*")}
    return {path for path in files if path.suffix != ".pyc"}


def test_installed_wheel_has_all_files_and_opens_a_round(tmp_path: Path) -> None:
    target = tmp_path / "site"
    offline = ["--no-index", "--no-deps", "--no-build-isolation", "--no-compile"]
    install = [sys.executable, "-m", "pip", "install", *offline, "--target", str(target), str(ROOT)]
    subprocess.run(install, check=True)
    assert list_files(target) == list_files(ROOT)

    # Without site's .pth files (-S), the editable install can't stand in for a missing module.
    command = [sys.executable, "-S", str(target / "bin/codemojex"), "play"]
    environment = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": os.pathsep.join([str(target), sysconfig.get_path("purelib")]),
        "CODEMOJEX_VALKEY_SERVER": str(provide_server()),
    }
    output = subprocess.check_output(
        command, input="/newgame\n", cwd=tmp_path, env=environment, text=True
    )
    assert "Round 1" in output
