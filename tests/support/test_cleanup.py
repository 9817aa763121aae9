"""Runs pytest on tests that hang or leak processes."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.waiting import wait_until
from tests.support.cleanup import is_running

pytestmark = pytest.mark.slow


FAILING_TEST = """
import asyncio, contextlib, pathlib, subprocess, time, pytest

@pytest.fixture
def hanging_teardown():
    yield
    with contextlib.suppress(BaseException):
        time.sleep(600)
    time.sleep(600)

def test_fails(hanging_teardown):
    pathlib.Path("pid").write_text(str(subprocess.Popen(["sleep", "600"]).pid))
    assert False

@pytest.mark.asyncio
async def test_hangs():
    await asyncio.sleep(600)
"""


async def test_failed_test_does_not_hang_the_run_or_leave_a_process(tmp_path: Path) -> None:
    (tmp_path / "test_failing.py").write_text(FAILING_TEST)
    options = ["--disable-plugin-autoload", "-p", "timeout", "-p", "asyncio"]
    options += ["-p", "tests.support.cleanup"]
    done = subprocess.run(  # noqa: ASYNC221 - nothing else runs
        [sys.executable, "-m", "pytest", *options, "--timeout=2", "--tb=no"],
        cwd=tmp_path,
        env={"PATH": os.environ["PATH"], "PYTHONPATH": str(Path(__file__).parents[2])},
        check=False,
        capture_output=True,
        text=True,
    )
    assert "2 failed, 1 error" in done.stdout
    pid = int((tmp_path / "pid").read_text())
    await wait_until(lambda: not is_running(pid), "its process has ended")
