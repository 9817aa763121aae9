import sys
import tomllib
from pathlib import Path
from subprocess import Popen, check_output

import pytest

from tests.bot.cli.program import Done, run

PROJECT = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]


async def test_version_is_printed(program_server: Popen[str], tmp_path: Path) -> None:
    done = await run(program_server, tmp_path, {}, "--version")
    assert done == Done(0, f"codemojex {PROJECT['version']}\n", "")


async def test_help_groups_the_commands(program_server: Popen[str], tmp_path: Path) -> None:
    done = await run(program_server, tmp_path, {}, "--help")
    assert done.out.index("Control rooms") < done.out.index("drain") < done.out.index("Back up")


@pytest.mark.parametrize("command", ["", "rooms"])
async def test_short_help_works_and_shows_flags_without_a_value(
    program_server: Popen[str], tmp_path: Path, command: str
) -> None:
    done = await run(program_server, tmp_path, {}, *command.split(), "-h")
    assert "Usage:" in done.out
    assert "bool" not in done.out


def test_package_runs_as_a_module(tmp_path: Path) -> None:
    output = check_output([sys.executable, "-m", "bot", "--version"], cwd=tmp_path, text=True)
    assert output.startswith("codemojex ")
