import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from bot.errors import ProgramError
from testbed.installation import Installation
from testbed.waiting import wait_until
from tests.support.cleanup import is_running

pytestmark = pytest.mark.slow


OWNER = """
import asyncio, pathlib
from testbed.installation import Installation
installation = Installation(pathlib.Path.cwd())
installation.program = ["-c", "import os, time; print(os.getpid(), flush=True); time.sleep(600)"]
asyncio.run(installation.start("bot"))
"""


async def test_starting_process_exits_when_its_parent_is_killed(tmp_path: Path) -> None:
    log = tmp_path / "bot.log"
    owner = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        OWNER,
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])},
    )
    pid = int(await wait_until(lambda: log.exists() and log.read_text(), "the process runs"))
    owner.kill()
    await owner.wait()
    await wait_until(lambda: not is_running(pid), "the process has ended")


@pytest.mark.parametrize(
    ("program", "start_s", "problem"),
    [
        ("raise SystemExit('first line\\nno token')", 600, "^bot exited during startup: no token$"),
        ("import time; time.sleep(600)", 0, "^bot was not ready within 0 s; .*$"),
    ],
)
async def test_process_that_does_not_start_is_reported_in_one_line(
    tmp_path: Path, program: str, start_s: int, problem: str
) -> None:
    installation = Installation(tmp_path)
    installation.program = ["-c", program]
    with pytest.raises(ProgramError, match=problem):
        await installation.start("bot", start_s)
    installation.kill("bot")


def test_tools_bypass_an_exported_proxy_only_for_local_and_exempt_hosts() -> None:
    program = (
        "import testbed, urllib.request as r;"
        "print(*map(r.proxy_bypass, ['127.0.0.1:8081', 'intranet', 'example.org']))"
    )
    environment = {"http_proxy": "http://127.0.0.1:9", "NO_PROXY": "intranet"}
    root = Path(__file__).parents[2]
    printed = subprocess.check_output([sys.executable, "-c", program], env=environment, cwd=root)
    assert printed == b"True True False\n"
