"""Finds options with which a run could not pass on any machine, and defaults with which it can."""

import math
import sys
from dataclasses import replace
from typing import Final, NamedTuple

from engine.service.core.queues.limits import DEFAULT_CEILING
from loadtest.scenarios import (
    BACKLOG,
    BURST,
    MAX_BURST_MS,
    MAX_CATCH_UP_S,
    MIN_SAMPLES,
    MUST_READ_BURST,
    MUST_READ_RATE,
    PLAYER_CAP,
    SLOW_MODE_S,
    UPDATES_PER_POLL,
)
from loadtest.specs import RunSpec

MAX_PLAYERS: Final = 100_000
"""The limit across all flooding rooms, because the simulator keeps every player in memory."""
_MAX_UTILIZATION: Final = 0.75
"""The share of a theoretical capacity that a flood may use. The bot needs the rest to catch up."""
_MAX_BACKLOG_RATE: Final = 150
"""Guesses per second. The fair queue scores about 400, and must catch up in twice the FIFO time."""
_MAX_BACKLOG_DURATION_S: Final = 40
"""In a longer flood, under 5% of quiet guesses may wait 5 s, which invalidates the FIFO control."""
_SLOW_MODE_GUESSES: Final = 5
"""Slow mode rejects the second repost of a board, and a board is reposted after two guesses."""
_MAX_CROWD_WITH_ROUND_TRIP: Final = 500
"""A quiet guess waits one round trip per 100 players, and may take five times its baseline."""


class _Range(NamedTuple):
    """The values of an option with which a run can pass, and the reason for excluding others."""

    reason: str
    lowest: int = 0
    highest: int = sys.maxsize

    def clamp(self, value: int) -> int:
        return min(max(value, self.lowest), self.highest)


def fit_round_trip(spec: RunSpec) -> RunSpec:
    """Return the spec without its default network delay, if that would hold back the flood."""
    return replace(spec, round_trip_ms=0) if _is_held_back_by_webhook(spec) else spec


def fit_rate(spec: RunSpec) -> RunSpec:
    """Return the spec with the feasible rate that is closest to its default."""
    rate = spec.rate
    for allowed in _list_rate_ranges(spec):
        rate = allowed.clamp(rate)
    return replace(spec, rate=rate)


def fit_duration(spec: RunSpec) -> RunSpec:
    """Return the spec with its default duration extended as far as its checks need."""
    durations_s = [allowed.lowest for allowed in _list_duration_ranges(spec)]
    if spec.may_shed and spec.scenario == "pause":  # /pause is sent halfway through
        durations_s.append(2 * MAX_CATCH_UP_S)
    return replace(spec, duration_s=max(spec.duration_s, *durations_s))


def explain_infeasible(spec: RunSpec) -> str | None:
    """Return why a run can't pass on any machine and what to change, or None if it can.

    A ramp may have any rate, because it is meant to fail at some point.
    """
    if conflict := _explain_conflict(spec):
        return f"--scenario {spec.scenario} {conflict}"
    for option, value, ranges in (
        ("--rate", spec.rate, [] if spec.is_in_ramp else _list_rate_ranges(spec)),
        ("--duration", spec.duration_s, _list_duration_ranges(spec)),
        ("--players", spec.players, _list_player_ranges(spec)),
    ):
        if advice := _explain_out_of_range(option, value, ranges):
            return f"--scenario {spec.scenario} {advice}"
    return None


def _explain_out_of_range(option: str, value: int, ranges: list[_Range]) -> str | None:
    """Name the strictest range that excludes the value, so that one correction is enough."""
    strictest = max(ranges, key=lambda allowed: abs(allowed.clamp(value) - value), default=None)
    if strictest is None or strictest.clamp(value) == value:
        return None
    direction = "more" if value < strictest.lowest else "less"
    return f"needs {option} {strictest.clamp(value)} or {direction}, because {strictest.reason}"


def _explain_conflict(spec: RunSpec) -> str | None:
    if spec.flooding_rooms > 1 and spec.flood.is_one_room:
        return "supports only one room; remove --flooding-rooms"
    if spec.flood.is_legitimate and spec.has_lowered_ceiling:
        return f"times a room that --ceiling would throttle; use {DEFAULT_CEILING} or more"
    if _is_held_back_by_webhook(spec):
        problem = "can't flood a webhook, which gets one message per chat and round trip"
        return f"{problem}; use --round-trip 0 or --via polling"
    if spec.scenario == "backlog" and spec.sampling_s > _MAX_BACKLOG_DURATION_S:
        return "is over before so few quiet rooms have sent enough guesses; raise --rooms to 10"
    if spec.variant == "no-shedding" and not spec.may_shed:
        problem = "never sheds load here, so --variant no-shedding changes nothing"
        return f"{problem}; use --scenario overload, polling and a --rate above {MUST_READ_RATE}"
    return None


def _is_held_back_by_webhook(spec: RunSpec) -> bool:
    return spec.flood.needs_fast_delivery and spec.via == "webhook" and spec.round_trip_ms > 0


def _list_rate_ranges(spec: RunSpec) -> list[_Range]:
    ranges = []
    is_paced_by_rate = spec.flood.sends != "requests" and not spec.flood.is_legitimate
    if spec.round_trip_ms and is_paced_by_rate:
        capacity = UPDATES_PER_POLL * 1000 / spec.round_trip_ms
        reason = f"Telegram delivers at most {UPDATES_PER_POLL} updates per --round-trip"
        ranges.append(_Range(reason, highest=int(capacity * _MAX_UTILIZATION - spec.quiet_rate)))
    if spec.flood.cpu_ms:
        reason = f"it slows scoring by {spec.flood.cpu_ms} ms per guess"
        ranges.append(_Range(reason, highest=int(1000 / spec.flood.cpu_ms * _MAX_UTILIZATION)))
    if spec.scenario == "backlog":
        reason = "its slowed database must also clear the backlog"
        ranges.append(_Range(reason, highest=_MAX_BACKLOG_RATE))
    if spec.scenario == "slow-mode":
        reason = f"each flooding room needs {_SLOW_MODE_GUESSES} guesses within {SLOW_MODE_S} s"
        lowest = math.ceil(_SLOW_MODE_GUESSES * spec.flooding_rooms / SLOW_MODE_S)
        ranges.append(_Range(reason, lowest=lowest))
    return ranges


def _list_duration_ranges(spec: RunSpec) -> list[_Range]:
    reason = f"--rooms {spec.rooms} takes that long to give {MIN_SAMPLES} latency samples"
    ranges = [_Range(reason, lowest=spec.sampling_s)]
    if spec.may_shed and spec.scenario != "miniapp":
        reason = f"above --rate {MUST_READ_RATE}, polling first gets {MAX_CATCH_UP_S} s to catch up"
        ranges.append(_Range(reason, lowest=MAX_CATCH_UP_S + spec.sampling_s))
    if spec.scenario == "burst":
        scoring_s = math.ceil((MAX_BURST_MS + spec.allow_for_network_ms(BURST)) / 1000)
        ranges.append(_Range("scoring the burst may take that long", lowest=scoring_s))
    if spec.scenario == "slow-mode":
        reason = "slow mode only rejects a second reply"
        ranges.append(_Range(reason, lowest=SLOW_MODE_S))
    if spec.scenario == "backlog":
        reason = "the backlog would affect too few of the latency samples"
        ranges.append(_Range(reason, highest=_MAX_BACKLOG_DURATION_S))
    return ranges


def _list_player_ranges(spec: RunSpec) -> list[_Range]:
    reason = f"the simulator holds {MAX_PLAYERS:,} players across all flooding rooms"
    ranges = [_Range(reason, highest=MAX_PLAYERS // spec.flooding_rooms)]
    reason = f"each player may queue only {PLAYER_CAP} guesses"
    if spec.scenario == "burst":
        ranges.append(_Range(reason, lowest=math.ceil(BURST / PLAYER_CAP)))
    if spec.scenario == "backlog":
        per_player = PLAYER_CAP - 2  # the flood continues on top of the backlog
        ranges.append(_Range(reason, lowest=math.ceil(BACKLOG / per_player / spec.flooding_rooms)))
    if spec.scenario == "crowd":
        reason = "a larger burst of button presses counts as an overload"
        ranges.append(_Range(reason, highest=MUST_READ_BURST))
    if spec.scenario == "crowd" and spec.round_trip_ms:
        reason = f"quiet rooms wait one --round-trip per {UPDATES_PER_POLL} button presses"
        ranges.append(_Range(reason, highest=_MAX_CROWD_WITH_ROUND_TRIP))
    return ranges
