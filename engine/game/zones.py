"""Looks up time zones by their current UTC offset."""

from collections import Counter
from datetime import UTC, datetime, timedelta
from functools import cache
from importlib.resources import files
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from engine.game.days import load_zone

ZONES_BY_ABBREVIATION: Final = {
    **dict.fromkeys(("est", "edt"), "America/New_York"),
    **dict.fromkeys(("cst", "cdt"), "America/Chicago"),
    **dict.fromkeys(("mst", "mdt"), "America/Denver"),
    **dict.fromkeys(("pst", "pdt"), "America/Los_Angeles"),
}
"""The zones that people probably mean. As IANA names, EST and MST never have summer time."""
_DAY_MINUTES: Final = 24 * 60
_UNLISTED_PREFIXES: Final = ("Antarctica/", "Europe/Simferopol")
"""Zones hidden from the menu (research stations, disputed territory). Users can still type them."""
_LARGEST_CITIES: Final = frozenset(
    {
        "America/Manaus",
        "America/Rio_Branco",
        "America/Sao_Paulo",
        "Asia/Yakutsk",
        "Australia/Adelaide",
        "Australia/Sydney",
        "Europe/Samara",
    }
)
"""The preferred zones when a country has several with the same offsets.

These take precedence over the order in ``zone.tab``.
"""


class Zone(NamedTuple):
    """A time zone listed in the settings menu.

    ``country`` is an ISO 3166 code. ``is_whole_country`` is true if this is the only zone listed
    for the country.
    """

    info: ZoneInfo
    country: str
    is_whole_country: bool


def find_offset_minutes(info: ZoneInfo, time_ms: int) -> int:
    """Return the UTC offset of a time zone in minutes, normalized to the range 0 to 1439."""
    offset = datetime.fromtimestamp(time_ms / 1_000, info).utcoffset() or timedelta()
    return offset // timedelta(minutes=1) % _DAY_MINUTES


def list_offsets(now_ms: int) -> set[int]:
    """Return the current UTC offsets of all listed zones, in minutes from 0 to 1439."""
    return {find_offset_minutes(zone.info, now_ms) for zone in list_zones(now_ms)}


def list_zones(now_ms: int) -> tuple[Zone, ...]:
    """List the time zones for each country, keeping one per pair of winter and summer offsets."""
    return _list_zones_of_year(datetime.fromtimestamp(now_ms / 1_000, UTC).year)


@cache
def _list_zones_of_year(year: int) -> tuple[Zone, ...]:
    january = datetime(year, 1, 15, tzinfo=UTC)
    july = datetime(year, 7, 15, tzinfo=UTC)
    first_zones: dict[tuple[str, object], ZoneInfo] = {}
    for country, name in _read_zone_table():
        info = load_zone(name)
        offsets = january.astimezone(info).utcoffset(), july.astimezone(info).utcoffset()
        first_zones.setdefault((country, offsets), info)
    zone_counts = Counter(country for country, _ in first_zones)
    return tuple(
        Zone(info, country, is_whole_country=zone_counts[country] == 1)
        for (country, _), info in first_zones.items()
    )


def _read_zone_table() -> list[tuple[str, str]]:
    """Return (country code, zone name) pairs, with ``_LARGEST_CITIES`` sorted first.

    https://data.iana.org/time-zones/tzdb/zone.tab
    """
    table = (files("tzdata") / "zoneinfo/zone.tab").read_text(encoding="utf-8")
    rows = []
    for line in table.splitlines():
        if line.startswith("#"):
            continue
        country, _, name, *_ = line.split("\t")
        if not name.startswith(_UNLISTED_PREFIXES):
            rows.append((country, name))
    return sorted(rows, key=lambda row: row[1] not in _LARGEST_CITIES)
