"""The Makefile repairs its environment and leaves data alone."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[3]
# Replaces Python, so that these tests download nothing.
PYTHON: Final = """#!/bin/sh
case "$*" in
  *realpath*) echo "$0" ;;
  "-m venv --clear .venv") rm -rf .venv; mkdir -p .venv/bin; cp "$0" .venv/bin; echo rebuilt ;;
  "-m pip install"*) eval "$DURING_PIP" ;;
esac
"""


def make(project: Path, *arguments: str) -> str:
    command = ["make", "PYTHON=./python", *arguments]
    done = subprocess.run(
        command,
        cwd=project,
        env={"PATH": os.environ["PATH"]},
        check=False,
        capture_output=True,
        text=True,
        start_new_session=True,
    )
    return done.stdout + done.stderr


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A project after ``make setup``."""
    folder = tmp_path / "my project"
    folder.mkdir()
    for file in (ROOT / "Makefile", ROOT / "pyproject.toml"):
        shutil.copy(file, folder)
    shutil.copytree(ROOT / "requirements", folder / "requirements")
    (folder / "python").write_text(PYTHON)
    (folder / "python").chmod(0o700)
    assert "rebuilt" in make(folder, "setup")
    return folder


def test_venv_is_rebuilt_after_a_move(project: Path) -> None:
    assert make(project, "setup") == ""
    moved = project.rename(project.with_name("moved"))
    assert "rebuilt" in make(moved, "setup")


def test_venv_is_rebuilt_after_an_interrupted_installation(project: Path) -> None:
    make(project, "tools", "DURING_PIP=kill 0")
    assert "rebuilt" in make(project, "setup")


def test_venv_survives_a_failed_download(project: Path) -> None:
    assert "Error 1" in make(project, "tools", "DURING_PIP=exit 1")
    assert make(project, "setup") == ""


def test_unsuitable_python_is_refused_with_the_package_to_install(project: Path) -> None:
    make(project, "clean")
    assert "apt install python3-venv" in make(project, "play", "PYTHON=false")


def test_clean_keeps_data(project: Path) -> None:
    (project / ".data").mkdir()
    make(project, "clean")
    assert not (project / ".venv").exists()
    assert (project / ".data").exists()
