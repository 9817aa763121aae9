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


@pytest.mark.slow
@pytest.mark.parametrize("command", ["", "rooms"])
async def test_short_help_works_and_shows_flags_without_a_value(
    program_server: Popen[str], tmp_path: Path, command: str
) -> None:
    done = await run(program_server, tmp_path, {}, *command.split(), "-h")
    assert "Usage:" in done.out
    assert "bool" not in done.out


@pytest.mark.slow
def test_lazy_loaded_help_matches_full_help() -> None:
    def print_help(program: str) -> str:
        return check_output([sys.executable, "-c", program, "--help"], text=True)

    with_commands = "from bot.cli import main; main.add_commands(''); main.app()"
    without_engine = "import sys; sys.modules['engine'] = None; import bot.__main__"
    assert print_help(without_engine) == print_help(with_commands)


@pytest.mark.slow
def test_package_runs_as_a_module(tmp_path: Path) -> None:
    output = check_output([sys.executable, "-m", "bot", "--version"], cwd=tmp_path, text=True)
    assert output.startswith("codemojex ")


@pytest.mark.slow
def test_operator_commands_do_not_import_heavy_libraries() -> None:
    """Importing them would double the time that a command takes."""
    program = "import sys, bot.cli.failures, bot.cli.limits, bot.cli.rooms; print(*sys.modules)"
    modules = check_output([sys.executable, "-c", program], text=True).split()
    assert not {"telegram", "aiohttp", "alembic", "sqlalchemy.orm", "uvicorn"} & set(modules)
