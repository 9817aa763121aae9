import sys

import pytest

from loadtest.__main__ import main
from loadtest.options import parse_options


def test_defaults_cover_every_entry_point_at_the_promised_rates() -> None:
    plans = parse_options([]).plans
    assert {plan.name: plan.rate for plan in plans} == {
        "guesses-up-polling": 200,
        "miniapp-up-webhook": 500,
        "backlog-workers-polling": 500,
        "backlog-workers-polling-fifo": 500,
    }
    assert [plan.name for plan in plans if plan.is_control] == ["backlog-workers-polling-fifo"]


def test_each_variant_runs_in_the_scenario_that_reveals_its_fault() -> None:
    plans = parse_options(["--variant", "fifo", "throttled"]).plans
    assert [plan.name for plan in plans] == [
        "backlog-workers-polling-fifo",
        "guesses-up-polling-throttled",
    ]
    assert not any(plan.is_control for plan in plans)


def test_burst_and_crowd_come_all_at_once_by_default() -> None:
    plans = parse_options(["--scenario", "burst", "crowd", "chats"]).plans
    paces = ["all at once", "300 people, all at once", "1,000 a second"]
    assert [plan.pace for plan in plans] == paces


def test_several_values_run_every_possible_combination() -> None:
    line = "--scenario all --setup up workers --via polling webhook -- --processes 2"
    options = parse_options(line.split())
    names = {plan.name for plan in options.plans}
    assert len(names) == 42
    assert "miniapp-up-polling" not in names
    assert options.locust_arguments == ["--processes", "2"]


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("--rate 0", "from 1 to"),
        ("--duration 2m", "whole number"),
        ("--scenario tap", "taps"),
        ("--rat 5", "--help"),
        ("--listen 8081", "HOST:PORT"),
        ("--scenario miniapp --via polling", "use --via webhook"),
        ("--web --scenario all", "one run"),
        ("--redis-url redis://x", "--setup staging"),
        ("--setup staging", "--listen"),
        ("--setup staging up", "alone"),
        ("--setup staging --variant fifo", "leave out"),
        ("--setup staging --scenario backlog", "restarts"),
        ("--setup staging --listen localhost:1 --redis-url redis://x", "both"),
    ],
)
def test_wrong_option_gets_one_line(
    line: str, advice: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(line.split()) == 2
    (error,) = capsys.readouterr().err.splitlines()
    assert advice in error


def test_missing_library_gets_one_line(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(sys.modules, "matplotlib.axes", None)
    assert main([]) == 2
    (error,) = capsys.readouterr().err.splitlines()
    assert "make flood" in error
