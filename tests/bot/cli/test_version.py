import tomllib
from pathlib import Path
from subprocess import Popen

from tests.bot.cli.program import Done, run

PROJECT = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]


async def test_version_is_printed(program_server: Popen[str], tmp_path: Path) -> None:
    done = await run(program_server, tmp_path, {}, "--version")
    assert done == Done(0, f"codemojex {PROJECT['version']}\n", "")


async def test_help_groups_the_commands(program_server: Popen[str], tmp_path: Path) -> None:
    done = await run(program_server, tmp_path, {}, "--help")
    assert done.out.index("Control rooms") < done.out.index("drain") < done.out.index("Back up")
