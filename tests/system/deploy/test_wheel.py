"""The installed wheel works outside the source tree."""

import asyncio
import os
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
PACKAGES: Final = ("bot", "engine", "migrations", "demo/static", "testbed/fake_telegram")


def list_files(folder: Path) -> set[Path]:
    files = set()
    for package in PACKAGES:
        files |= {path.relative_to(folder) for path in (folder / package).rglob("[!.]*.*")}
    return {path for path in files if path.suffix != ".pyc"}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    target = tmp_path_factory.mktemp("site")
    offline = ["--no-index", "--no-deps", "--no-build-isolation", "--no-compile"]
    install = [sys.executable, "-m", "pip", "install", *offline, "--target", str(target), str(ROOT)]
    subprocess.run(install, check=True)
    return target


def build_environment(site: Path) -> dict[str, str]:
    return {
        "PATH": os.environ["PATH"],
        "XDG_STATE_HOME": os.environ["XDG_STATE_HOME"],
        "PYTHONPATH": os.pathsep.join([str(site), sysconfig.get_path("purelib")]),
        "CODEMOJEX_VALKEY_SERVER": str(provide_server()),
    }


def test_installed_tour_runs_in_any_directory_and_never_advises_make(
    site: Path, tmp_path: Path
) -> None:
    assert not (site / "testbed" / "servers").exists()
    for name in ("bot.py", "demo.py", "engine.py"):
        (tmp_path / name).write_text("raise SystemExit('a file of the user has run')")
    command = [sys.executable, str(site / "bin/codemojex"), "demo", "--tour"]
    output = subprocess.check_output(command, cwd=tmp_path, env=build_environment(site), text=True)
    assert "205 scored, 0 lost" in output
    assert "make " not in output


async def test_installed_wheel_has_all_files_and_opens_a_round(site: Path, tmp_path: Path) -> None:
    assert list_files(site) == list_files(ROOT)

    # Without site's .pth files (-S), the editable install can't stand in for a missing module.
    command = [sys.executable, "-S", str(site / "bin/codemojex"), "up"]
    async with FakeTelegram() as telegram:
        environment = build_environment(site) | {
            "CODEMOJEX_TELEGRAM_API": telegram.url,
            "TELEGRAM_TOKEN": telegram.token,
        }
        bot = await asyncio.create_subprocess_exec(*command, cwd=tmp_path, env=environment)
        try:
            ana = telegram.user("Ana")
            chat = telegram.private(ana)
            await chat.send(ana, "/newgame")
            await chat.wait_for("Round 1", timeout_ms=60_000)
        finally:
            bot.terminate()
            await bot.wait()
