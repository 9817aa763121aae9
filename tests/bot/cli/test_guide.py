"""The guide in docs/deployment.md works as it is written, with and without a clone."""

import asyncio
import os
import re
import shlex
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Final

import pytest

from bot.runtime.valkey.embedded import provide_server
from testbed.fake_telegram import FakeTelegram

pytestmark = pytest.mark.slow


ROOT: Final = Path(__file__).parents[3]
STUBS: Final = r"""
set -eu
trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
git() { test "$1" != clone || ln -s "$ROOT/deploy" deploy; }
make() { ln -sfn "$VENV" .venv; }
uv() { test "$2" != dir || echo ~/tools; }  # the test has installed the wheel there
docker() { :; }
export -f git make uv
codemojex() { test "$1" = up; }  # systemd starts it in the next step
sudo() {
  case "$1 ${2-}" in
    "-iu codemojex") shift 2; test $# = 0 || bash -lc "$*" ;;
    "cp "*) cp "$HOME/codemojex/${2#*codemojex/codemojex/}" "$UNIT" ;;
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


def read_section(heading: str, page: str = "deployment") -> str:
    guide = (ROOT / f"docs/{page}.md").read_text()
    return guide.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]


def read_commands(heading: str) -> str:
    """Return the commands of a section."""
    section = read_section(heading)
    blocks = re.findall(r"^ *```(\w*)\n(.*?)^ *```\n", section, re.DOTALL | re.MULTILINE)
    return "".join(block for language, block in blocks if language != "text")


def read_nightly_backup() -> str:
    """Return a command that runs the first crontab line as cron does."""
    line = re.findall(r"^0 3 \* \* \* (.+)", read_section("Every night", "backups"), re.MULTILINE)[
        0
    ]
    command = shlex.quote(line.replace("\\%", "%"))
    return f"(cd && PATH=/usr/bin:/bin sh -c {command})\n"


def install_tool(folder: Path) -> None:
    """Install the wheel as uv would, but with this environment's libraries."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    (site,) = folder.glob("lib/*/site-packages")
    (site / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    pip = [folder / "bin/python", "-m", "pip", "install", "--ignore-installed"]
    offline = ["--no-index", "--no-deps", "--no-build-isolation"]
    subprocess.run([*pip, *offline, ROOT], check=True)


@pytest.mark.parametrize("has_clone", [True, False])
async def test_guide_leads_from_the_token_to_a_nightly_backup_an_upgrade_and_a_rollback(
    tmp_path: Path, *, has_clone: bool
) -> None:
    (tmp_path / "before-upgrade.zip").touch()  # from an earlier upgrade
    commands = read_commands("Install with systemd") + read_nightly_backup()
    commands += read_commands("Upgrade")
    if not has_clone:
        install_tool(tmp_path / "tools/codemojex")
        (upgrade,) = re.findall(r"`(sudo .* uv .*)`", read_section("Upgrade"))
        commands = re.sub(r"sudo .* git .*\n.* make setup", upgrade, commands)
        commands = re.sub(r"git clone .*\n.*", read_commands("Install the command"), commands)
        assert "make" not in commands
    async with FakeTelegram() as telegram:
        script = STUBS + commands.replace("123456:ABC-DEF", telegram.token)
        environment = {
            "HOME": str(tmp_path),
            "PATH": os.environ["PATH"],
            "ROOT": str(ROOT),
            "VENV": sys.prefix,
            "UNIT": str(tmp_path / "codemojex.service"),
            "CODEMOJEX_TELEGRAM_API": telegram.url,
            "CODEMOJEX_VALKEY_SERVER": str(provide_server()),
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
    assert f"Backup saved to {tmp_path}/game-20" in output.decode()
    *_, database, _, _, ready = (tmp_path / "log").read_text().splitlines()
    assert database == (
        f"Database: {tmp_path}/codemojex/.data/telegram/codemojex.sqlite. "
        "Redis: an embedded Valkey in .data/telegram."
    )
    assert ready.endswith("is ready. Press Ctrl-C to stop.")
