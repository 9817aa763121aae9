import os
import subprocess
import sys
from datetime import UTC, datetime
from importlib.resources import files
from pathlib import Path

import pytest

from engine.game.days import (
    DAY_MS,
    code_number_of,
    day_of,
    find_closing_ms,
    find_deadline_ms,
    find_next_hour_ms,
    list_time_zones,
    local_day_of,
    local_week_of,
    render_clock,
    render_clock_at_offset,
)


def _read_ms(text: str) -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * 1_000


@pytest.mark.parametrize(
    ("time_zone", "hour", "first", "changes"),
    [
        ("Europe/Madrid", 2, "2026-03-27 23:30", "2026-03-29 01:00"),  # 2:00 doesn't exist
        ("Europe/Madrid", 2, "2026-10-23 23:30", "2026-10-25 00:00"),  # 2:00 comes twice
        ("America/Santiago", 0, "2026-09-04 12:00", "2026-09-06 04:00"),  # midnight doesn't exist
        ("Asia/Kolkata", 9, "2026-03-27 12:00", "2026-03-29 03:30"),  # clocks never change
    ],
)
def test_scheduled_hour_occurs_once_per_day_across_dst_changes(
    time_zone: str, hour: int, first: str, changes: str
) -> None:
    begins_ms = [find_next_hour_ms(_read_ms(first), hour, time_zone)]
    for _ in range(4):
        begins_ms.append(find_next_hour_ms(begins_ms[-1] + 1, hour, time_zone))
    days = [local_day_of(time_ms, time_zone) for time_ms in begins_ms]
    assert days == list(range(days[0], days[0] + 5))
    assert _read_ms(changes) in begins_ms
    assert find_next_hour_ms(begins_ms[0], hour, time_zone) == begins_ms[0]


def test_day_depends_on_the_time_zone() -> None:
    noon_ms = 20_000 * DAY_MS + DAY_MS // 2
    assert day_of(noon_ms) == 20_000
    assert local_day_of(noon_ms, "Pacific/Kiritimati") == 20_001
    assert "Pacific/Kiritimati" in list_time_zones()


def test_first_puzzle_ends_an_hour_after_local_midnight_and_closes_at_13_utc() -> None:
    day = day_of(_read_ms("2026-12-21 23:59"))
    assert code_number_of(day) == 1
    assert find_deadline_ms(day, "Europe/Madrid") == _read_ms("2026-12-22 00:00")
    assert find_closing_ms(day) == _read_ms("2026-12-22 13:00")


def test_week_begins_on_local_monday() -> None:
    times = ["2026-12-20 22:59", "2026-12-20 23:00", "2026-12-27 22:59", "2026-12-27 23:00"]
    weeks = [local_week_of(_read_ms(time), "Europe/Madrid") for time in times]
    assert weeks == [2_972, 2_973, 2_973, 2_974]


def test_clock_shows_the_local_time() -> None:
    time_ms = _read_ms("2026-12-21 02:35")
    assert render_clock(time_ms, "Asia/Kolkata") == "8:05"
    assert render_clock_at_offset(time_ms, -180) == "23:35"


def test_time_zone_rules_of_the_host_are_ignored(tmp_path: Path) -> None:
    (tmp_path / "Asia").mkdir()
    (tmp_path / "Asia/Tokyo").write_bytes((files("tzdata") / "zoneinfo/UTC").read_bytes())
    script = """
from engine.game import days, zones
(japan,) = [zone for zone in zones.list_zones(0) if zone.country == "JP"]
print(days.render_clock(0, "Asia/Tokyo"), days.find_hour_ms(0, 9, "Asia/Tokyo"))
print(zones.find_offset_minutes(japan.info, 0))
"""
    environment = os.environ | {"PYTHONTZPATH": str(tmp_path)}
    output = subprocess.check_output([sys.executable, "-c", script], env=environment, text=True)
    assert output.split() == ["9:00", "0", "540"]
