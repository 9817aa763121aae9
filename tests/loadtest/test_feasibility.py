"""A run either adapts to the given options, or is refused before it starts."""

import itertools
import re

import pytest

from loadtest.options import UsageError, parse_options
from loadtest.scenarios import MIN_SAMPLES, SCENARIOS
from loadtest.specs import RunSpec


def plan(line: str) -> RunSpec:
    return parse_options(["--scenario", *line.split()]).specs[-1]


@pytest.mark.parametrize("rooms", [1, 10, 30, 60, 1_000])
def test_baseline_and_flood_are_long_enough_for_the_number_of_quiet_rooms(rooms: int) -> None:
    spec = plan(f"guesses --rooms {rooms}")
    assert min(spec.baseline_s, spec.duration_s) * spec.quiet_rate > MIN_SAMPLES


@pytest.mark.parametrize(
    ("line", "field", "value"),
    [
        ("guesses", "duration_s", 15),
        ("guesses --rate 1000", "duration_s", 21),
        ("miniapp", "duration_s", 15),
        ("pause --rate 500", "duration_s", 30),
        ("burst --round-trip 1000", "duration_s", 24),
        ("overload --round-trip 100", "rate", 740),
        ("guesses --round-trip 1000", "rate", 65),
        ("miniapp --round-trip 1000", "rate", 500),
        ("slow-mode --flooding-rooms 100", "rate", 50),
        ("pause --via webhook", "round_trip_ms", 0),
    ],
)
def test_default_adapts_to_the_other_options(line: str, field: str, value: int) -> None:
    assert getattr(plan(line), field) == value


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("backlog --rate 1000", "--rate 150 or less"),
        ("backlog --rate 1000 --round-trip 100", "--rate 150 or less"),
        ("slow-cpu --rate 1000", "--rate 250 or less"),
        ("overload --rate 3000 --round-trip 100", "--rate 740 or less"),
        ("slow-mode --rate 1", "--rate 10 or more"),
        ("guesses --duration 1", "--duration 6 or more"),
        ("guesses --duration 15 --rooms 10", "--duration 33 or more"),
        ("overload --duration 1", "--duration 21 or more"),
        ("guesses --rate 10000 --duration 6", "--duration 21 or more"),
        ("burst --duration 6 --round-trip 100", "--duration 7 or more"),
        ("slow-mode --duration 6", "--duration 10 or more"),
        ("backlog --duration 60", "--duration 40 or less"),
        ("backlog --players 99", "--players 100 or more"),
        ("backlog --players 1 --flooding-rooms 20", "--players 5 or more"),
        ("burst --players 35", "--players 36 or more"),
        ("crowd --players 5000", "--players 2000 or less"),
        ("crowd --players 1000 --round-trip 100", "--players 500 or less"),
        ("chats --players 100000", "--players 5000 or less"),
    ],
)
def test_value_that_cannot_pass_is_refused_with_one_that_is_accepted(
    line: str, advice: str
) -> None:
    with pytest.raises(UsageError, match=advice):
        plan(line)
    plan(f"{line} {re.sub(' or .*', '', advice)}")


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("backlog --rooms 8", "raise --rooms"),
        ("burst --ceiling 2", "use 48 or more"),
        ("crowd --ceiling 2", "use 48 or more"),
        ("pause --via webhook --round-trip 100", "--round-trip 0"),
        ("backlog --via webhook --round-trip 100", "--round-trip 0"),
        ("burst --via webhook --round-trip 100", "--round-trip 0"),
        ("overload --via webhook --round-trip 100", "--round-trip 0"),
        ("overload --variant no-shedding --rate 200", "--rate above 200"),
    ],
)
def test_conflicting_options_are_refused(line: str, advice: str) -> None:
    with pytest.raises(UsageError, match=advice):
        plan(line)


def test_default_scenario_that_cannot_pass_is_skipped_with_a_warning() -> None:
    options = parse_options(["--rate", "1000"])
    assert [spec.scenario for spec in options.specs] == ["guesses"]
    (warning,) = options.warnings
    assert warning.startswith("skipped: --scenario backlog needs --rate 150 or less")


def test_options_are_refused_if_every_scenario_would_be_skipped() -> None:
    with pytest.raises(UsageError, match="--duration 6 or more"):
        parse_options(["--duration", "1"])


@pytest.mark.parametrize(
    ("rooms", "round_trip_ms"), list(itertools.product([10, 1_000], [0, 100, 1_000]))
)
def test_every_scenario_has_feasible_defaults(rooms: int, round_trip_ms: int) -> None:
    options = parse_options(f"--scenario all --rooms {rooms} --round-trip {round_trip_ms}".split())
    assert {spec.scenario for spec in options.specs} == set(SCENARIOS)


@pytest.mark.parametrize("rooms", [1, 7, 20, 60, 100])
def test_default_players_can_queue_the_backlog(rooms: int) -> None:
    assert plan(f"backlog --flooding-rooms {rooms}").flooding_rooms == rooms
