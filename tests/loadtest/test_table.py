"""Every load test ends with one table."""

import json
import sys
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from loadtest.measurements import Flood
from loadtest.table import Row, list_rows
from loadtest.verdict import judge
from tests.loadtest.runs import (
    FLOOD,
    list_specs,
    measure,
    ordinary_guesses,
    overload,
    run,
)


def test_single_run_follows_its_baseline() -> None:
    result = run("guesses", flood=replace(FLOOD, stored=900), ordinary=ordinary_guesses(9, 340))
    assert list_rows([result]) == [
        Row("Without a flood", ["20 ms", "-", "-", "-"], "baseline"),
        Row("Players type guesses", ["200 ms", "340 ms", "1,000 ms", "50%"], "pass"),
    ]


@pytest.mark.parametrize(
    ("line", "names"),
    [
        (
            "backlog",
            [
                "One FIFO queue",
                "Rooms take turns",
                "Rooms take turns + player lanes",
                "Rooms take turns + player lanes + ceiling",
            ],
        ),
        ("guesses --ceiling 2 48", ["ceiling 2", "ceiling 48"]),
        ("guesses --rate 50 100", ["rate 50", "rate 100"]),
        ("guesses taps", ["guesses", "taps"]),
        ("guesses --via polling webhook", ["polling", "webhook"]),
    ],
)
def test_rows_are_named_by_what_sets_their_runs_apart(line: str, names: list[str]) -> None:
    results = [judge(spec, measure(spec), []) for spec in list_specs(line)]
    assert [row.name for row in list_rows(results)] == names


def test_results_file_has_the_ordinary_players(tmp_path: Path) -> None:
    with patch.dict(sys.modules, {"loadtest.plot": Mock()}):  # only `make flood` has Matplotlib
        from loadtest.report import Report  # noqa: PLC0415 - as above
    report = Report(tmp_path, planned=2)
    report.add(run("guesses", ordinary=ordinary_guesses(8, 340)))
    report.add(run("taps", ordinary=None))
    runs = json.loads((tmp_path / "results.json").read_text())["runs"]
    assert [each["ordinary"] for each in runs] == [{"sent": 9, "scored": 8, "p95_ms": 340}, None]


def test_cells_show_what_a_percentile_leaves_out() -> None:
    _, row = list_rows([run("overload", ordinary=ordinary_guesses(6), **overload())])
    assert row.cells[:2] == ["9,000 ms\n1,000 ms after 4 s", "200 ms\n3 of 9 lost"]


def test_values_that_need_access_to_the_database_are_blank_without_it() -> None:
    _, row = list_rows([run("guesses", ordinary=None, flood=Flood(1_800))])
    assert row.cells == ["200 ms", "-", "-", "-"]
