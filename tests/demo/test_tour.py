"""Tests for the plain-text output of ``make tour``."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
import regex
from rich.cells import cell_len

from bot.errors import ProgramError
from demo.tour import _Check, _show_checks
from testbed.waiting import TIMEOUT_S
from tests.demo.running import ROOT, start_demo

_STORY = (
    r"1\. A player guesses",
    r"Bot: +🧩 Round 1",
    r"lane PLR\w{11} of room ROM\w{11}",
    r"2\. An admin pauses the room",
    r"Bot: +Alex · That guess didn't count",
    r"Alex: (\S+)\n +Bot: +\1 \d+%",
    r"3\. Another room floods",
    r"ROM\w{11} +Flooders +\d+ +8\n",
    r"4\. The player wins",
    r"Alex cracked it",
    r"ok .* 205 accepted, 205 scored, 0 lost\n +ok .*\n +ok .*",
    r"codemojex demo",
)


@pytest.mark.long
async def test_tour_prints_plain_text_and_exits(tmp_path: Path) -> None:
    async with start_demo(tmp_path, "--tour") as tour:
        await tour.wait_for_bot()
        output, _ = await tour.process.communicate()
    text = output.decode()
    assert tour.process.returncode == 0, text
    assert re.search(".*".join(_STORY), text, re.DOTALL), text
    lines = text.split("\n")
    assert len(lines) <= 60
    assert max(map(cell_len, lines)) <= 80
    assert regex.findall(r"[\p{Control}\p{Bidi_Control}]", "".join(lines)) == []


@pytest.mark.slow
async def test_ctrl_c_ends_the_tour_without_a_verdict(tmp_path: Path) -> None:
    async with start_demo(tmp_path, "--tour") as tour:
        await tour.wait_for_bot()
        assert tour.process.stdout is not None
        await tour.process.stdout.readuntil(b"one FIFO queue")
    assert tour.process.returncode == 130


def test_failed_check_fails_the_tour(capsys: pytest.CaptureFixture[str]) -> None:
    checks = [_Check("Kept", "1", has_passed=True), _Check("Broken", "2", has_passed=False)]
    with pytest.raises(ProgramError, match="a check has failed"):
        _show_checks(checks)
    assert "FAILED  Broken: 2" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize(("option", "code"), [("--help", 0), ("--tuor", 2)])
def test_help_or_unknown_option_prints_usage_instead_of_starting(option: str, code: int) -> None:
    command = [sys.executable, "-m", "demo", option]
    done = subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == code
    assert "[--tour]" in done.stdout + done.stderr
