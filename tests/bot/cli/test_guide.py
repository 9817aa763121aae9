"""The guide in docs/deployment.md works as it is written, from the token to a rollback."""

import asyncio
import os
import re
import sys
from pathlib import Path
from typing import Final

import pytest

from testbed.fake_telegram import FakeTelegram

pytestmark = pytest.mark.slow


ROOT: Final = Path(__file__).parents[3]
STUBS: Final = r"""
set -eu
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
git() { :; }     # the test has made the directory with its .venv
make() { :; }
docker() { :; }
export -f git make
codemojex() { test "$1" = up; }  # systemd starts it in the next step
sudo() {
  case "$1 ${2-}" in
    "-iu codemojex") shift 2; test $# = 0 || bash -lc "$*" ;;
    "systemctl enable" | "systemctl start") start ;;
    "systemctl stop") kill %%; wait %% ;;
  esac
}
start() {
  command=$(sed -n "s|^ExecStart=/home/codemojex|$HOME|p" "$UNIT")
  : > ~/log  # or the loop below may find the line of the last start
  (cd ~/codemojex && exec $command) > ~/log &
  until grep -q "is ready" ~/log; do kill -0 %% && sleep 0.1; done
}
"""


def read_commands(heading: str) -> str:
    """Return the commands of a section."""
    guide = (ROOT / "docs/deployment.md").read_text()
    section = guide.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    blocks = re.findall(r"^ *```(\w*)\n(.*?)^ *```\n", section, re.DOTALL | re.MULTILINE)
    return "".join(block for language, block in blocks if language != "text")


async def test_deployment_guide_works_from_installation_to_rollback(tmp_path: Path) -> None:
    program = tmp_path / "codemojex"
    program.mkdir()
    (program / ".venv").symlink_to(sys.prefix)
    (tmp_path / "before-upgrade.zip").touch()  # from an earlier upgrade
    commands = read_commands("Install with systemd") + read_commands("Upgrade")
    async with FakeTelegram() as telegram:
        script = STUBS + commands.replace("123456:ABC-DEF", telegram.token)
        environment = {
            "HOME": str(tmp_path),
            "PATH": os.environ["PATH"],
            "UNIT": str(ROOT / "deploy/codemojex.service"),
            "CODEMOJEX_TELEGRAM_API": telegram.url,
        }
        shell = await asyncio.create_subprocess_exec(
            *("bash", "-c", script),
            cwd=tmp_path,
            env=environment,
            stdout=asyncio.subprocess.PIPE,
        )
        output, _ = await shell.communicate()
    assert shell.returncode == 0, output.decode()
    assert "Backup restored" in output.decode()
    *_, database, _, _, ready = (tmp_path / "log").read_text().splitlines()
    assert database == (
        f"Database: {program}/.data/telegram/codemojex.sqlite. "
        "Redis: an embedded Valkey in .data/telegram."
    )
    assert ready.endswith("is ready. Press Ctrl-C to stop.")
