"""Smoke test for ``make smoke``: runs a short load test and checks that no guess was lost.

It ignores the load test verdict, which depends on timing and would be flaky on slow machines.
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Final

from loadtest.__main__ import EXIT_CODES, main

_FLOOD: Final = "--scenario guesses --rate 50 --duration 6"
"""This load fits within the queue caps, so even a slow bot must not reject any guess."""


def find_problems(folder: Path) -> list[str]:
    """Check the report of a single run for missing files, process exits and lost guesses."""
    names = ("results.json", "flood.png", "report.html")
    missing = [f"{name} is missing" for name in names if not (folder / name).exists()]
    if missing:
        return missing
    (run,) = json.loads((folder / "results.json").read_text())["runs"]
    if exits := run["measured"]["exits"]:
        return list(exits)
    audit = run["measured"]["audit"]
    if not audit["accepted"] or not run["flood"]["offered"]:
        return ["the flood did not reach the bot"]
    counts = {
        "accepted but never scored": audit["unscored"],
        "miscounted": audit["miscounted"],
        "lost or rejected in the flooding room": run["flood"]["refused"],
        "without a reply": sum(not guess["is_answered"] for guess in run["measured"]["guesses"]),
    }
    return [f"guesses {outcome}: {count}" for outcome, count in counts.items() if count]


def _check() -> None:
    folder = Path(tempfile.mkdtemp(prefix="codemojex-smoke-"))  # avoids reading a stale report
    exit_code = main([*_FLOOD.split(), "--out", str(folder)])
    problems = find_problems(folder)
    if exit_code not in EXIT_CODES.values():
        problems.append("the load test ended without a verdict")
    if problems:
        sys.exit(f"smoke: {'; '.join(problems)}. See the logs in {folder}")
    shutil.rmtree(folder)
    sys.stdout.write("smoke: passed, no guesses were lost. The smoke test ignores timing checks.\n")


if __name__ == "__main__":
    _check()
