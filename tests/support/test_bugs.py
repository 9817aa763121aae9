"""Runs pytest on tests in which the product logs a bug."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow


TESTS = """
import asyncio, subprocess, sys, pytest, pytest_asyncio, structlog
import pytest
from bot.runtime.logs import configure_logs
from tests.support.bugs import capture_logs

configure_logs("warning", "console")

def log(error):
    structlog.get_logger("bot").error("failed", exc_info=error)

async def wait_beside_a_bug(key):
    asyncio.get_running_loop().call_soon(lambda: {}[key])  # asyncio logs it
    await asyncio.Event().wait()

@pytest_asyncio.fixture
async def waiting():
    await wait_beside_a_bug("in a fixture")

@pytest.mark.asyncio
async def test_waits():
    await wait_beside_a_bug("in a test")

@pytest.mark.asyncio
async def test_setup(waiting):
    pass

def test_captures():
    with capture_logs():
        log(KeyError("captured"))

PROGRAM = '''
import structlog
from bot.runtime.logs import configure_logs
configure_logs("warning", "json")
structlog.get_logger("bot").error("in_a_process", exc_info=KeyError())
'''

def test_process(tmp_path):
    with (tmp_path / "bot.log").open("w") as file:
        subprocess.run([sys.executable, "-c", PROGRAM], stderr=file)

def test_output():
    print("failed [bot] is_bug=True", file=sys.stderr)

def test_outage():
    log(ConnectionRefusedError())

@pytest.mark.provokes_bug(only=KeyError)
@pytest.mark.parametrize("bug", [KeyError, TypeError])
def test_on_purpose(bug):
    log(bug())
"""


def test_logged_bug_fails_test_immediately_but_logged_outage_does_not(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(TESTS)
    options = ["--disable-plugin-autoload", "-p", "asyncio", "-p", "tests.support.bugs"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, "-rfEp"],
        cwd=tmp_path,
        env={"PATH": os.environ["PATH"], "PYTHONPATH": str(Path(__file__).parents[2])},
        check=False,
        capture_output=True,
        text=True,
    )
    assert "FAILED test_it.py::test_waits - KeyError: 'in a test'" in done.stdout
    assert "ERROR test_it.py::test_setup - KeyError: 'in a fixture'" in done.stdout
    assert "FAILED test_it.py::test_captures - KeyError: 'captured'" in done.stdout
    assert "FAILED test_it.py::test_process" in done.stdout
    assert "in_a_process" in done.stdout
    assert "FAILED test_it.py::test_output" in done.stdout
    assert "FAILED test_it.py::test_on_purpose[TypeError]" in done.stdout
    assert "5 failed, 2 passed" in done.stdout
