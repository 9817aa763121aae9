"""Chooses the limits that apply to a run, from its options and from how the flood went."""

from dataclasses import dataclass
from typing import Final

from engine.service.core.queues.limits import DEFAULT_CEILING
from loadtest.conditions import is_busy
from loadtest.measurements import Measurements, Phase, percentile
from loadtest.scenarios import MUST_READ_RATE, PLAYER_CAP, UPDATES_PER_POLL
from loadtest.specs import RunSpec

_MAX_SLOWDOWN: Final = 5
_MIN_BOUND_MS: Final = 250
"""The latency limit is never lower than this, because players don't notice shorter delays."""
_MAX_OVERLOAD_P95_MS: Final = 1_000
_MAX_P95_WITH_ONE_BACKLOG_MS: Final = 500
"""Latency limit with one backlogged room, which delays other rooms by about one batch at most."""
_MAX_P95_WITH_PARALLEL_ROOMS_MS: Final = 1_250
"""Latency limit with several backlogged rooms and enough workers to score them in parallel."""
_MAX_P95_WITH_BUSY_WORKERS_MS: Final = 2_500
"""Latency limit when several backlogged rooms occupy every worker, or the single SQLite writer."""
_ORDINARY_MARGIN_MS: Final = 1_000
_ORDINARY_TURNS: Final = 2
_MIN_PARALLEL_WORKERS: Final = 3
_MAX_PARALLEL_ROOMS: Final = 20
_MIN_ROOMS_TO_BEAT_FIFO: Final = 4
_MAX_TIMES_FIFO_CLEARING: Final = 2
_MAX_TIMES_FIFO_CLEARING_IN_PARALLEL: Final = 2 / 3


@dataclass(frozen=True, slots=True)
class Bound:
    """The limit on a percentile of quiet-room latency during the flood.

    Guesses sent in the first ``skipped_s`` seconds of the flood are excluded.
    """

    percent: int
    limit_ms: float
    skipped_s: float = 0
    is_relative: bool = False
    """Whether the limit derives from the baseline latency."""


def find_cleared_s(spec: RunSpec, measured: Measurements) -> float | None:
    """Return the seconds it took to clear the backlog, or None if it was never cleared."""
    for depth in measured.list_flood_depths():
        if depth.total <= _find_caught_up_depth(spec):
            return round(depth.at_s - measured.phase_starts_s[Phase.FLOOD], 2)
    return None


def _find_caught_up_depth(spec: RunSpec) -> float:
    """Return the depth that a running flood explains: one poll, plus the updates in transit."""
    return UPDATES_PER_POLL + spec.rate * spec.allow_for_network_ms() / 1000


def choose_bound(spec: RunSpec, measured: Measurements) -> Bound:
    if spec.max_p95_ms is not None:
        return Bound(95, spec.max_p95_ms)
    network_ms = spec.allow_for_network_ms()
    if spec.scenario == "backlog":
        if spec.flooding_rooms == 1:
            return Bound(95, _MAX_P95_WITH_ONE_BACKLOG_MS + network_ms)
        if _must_score_in_parallel(spec):
            return Bound(95, _MAX_P95_WITH_PARALLEL_ROOMS_MS + network_ms)
        return Bound(95, _MAX_P95_WITH_BUSY_WORKERS_MS + network_ms)
    if is_overload(spec, measured):
        return Bound(95, _MAX_OVERLOAD_P95_MS + network_ms, measured.onset_s)
    if _is_polling_saturated(spec, measured):
        return Bound(95, _MAX_OVERLOAD_P95_MS + network_ms)
    baseline_ms = measured.latency_ms(Phase.BASELINE, spec.flood.percent) or 0  # with the network
    if spec.flood.cpu_ms:  # a typical quiet guess must not wait for a batch of the flooding room
        limit_ms = baseline_ms + spec.flood.cpu_ms * DEFAULT_CEILING
    else:
        limit_ms = max(baseline_ms * _MAX_SLOWDOWN, _MIN_BOUND_MS)
    return Bound(spec.flood.percent, limit_ms, is_relative=True)


def choose_ordinary_limit_ms(spec: RunSpec, measured: Measurements, bound: Bound) -> int:
    """Return the p95 latency limit for ordinary players, given the limit for quiet rooms.

    An ordinary player waits for one guess of each flooder, but never for a flooder's backlog.
    """
    turn_ms = 0.0
    if spec.flood.sends in {"guesses", "taps"} and measured.flood.scored:
        rate = min(measured.flood.scored / measured.flood_s, spec.throttled_rate)
        turn_ms = spec.total_players / rate * 1000
    # Without a backlog, the rate is only that of the flood, and the flooders wait far less.
    turns_ms = min(_ORDINARY_TURNS * turn_ms, measured.flood.p95_ms or 0)
    return round(bound.limit_ms + _ORDINARY_MARGIN_MS + turns_ms)


def _must_score_in_parallel(spec: RunSpec) -> bool:
    """Return whether the stricter limits for scoring several backlogged rooms in parallel apply."""
    has_enough_workers = spec.worker_count >= _MIN_PARALLEL_WORKERS
    has_several_rooms = 1 < spec.flooding_rooms <= _MAX_PARALLEL_ROOMS
    return has_enough_workers and has_several_rooms and not spec.has_lowered_ceiling


def choose_clearing_limit_s(spec: RunSpec, fifo_s: float) -> float:
    if _must_score_in_parallel(spec) and spec.flooding_rooms >= _MIN_ROOMS_TO_BEAT_FIFO:
        return fifo_s * _MAX_TIMES_FIFO_CLEARING_IN_PARALLEL
    return fifo_s * _MAX_TIMES_FIFO_CLEARING


def is_overload(spec: RunSpec, measured: Measurements) -> bool:
    """Return whether load shedding was allowed, and either occurred or wasn't measured."""
    return spec.may_shed and measured.overload is not None and measured.shed != 0


def _is_polling_saturated(spec: RunSpec, measured: Measurements) -> bool:
    """Return whether a heavy flood left more than one poll pending for over 5% of the time.

    Quiet guesses then wait in Telegram, where fair queuing can't help. The bot accepts a short wait
    there rather than drop updates, so it may be this close to an overload without shedding any.
    """
    pending = [depth.at_telegram for depth in measured.list_flood_depths()]
    return spec.may_shed and bool(pending) and percentile(pending, 95) > _find_caught_up_depth(spec)


def is_bound_unreliable(spec: RunSpec, measured: Measurements) -> bool:
    """Return whether a pass would rely on a baseline latency measured on a busy machine."""
    if not choose_bound(spec, measured).is_relative:
        return False
    latency_ms = measured.latency_ms(Phase.FLOOD, spec.flood.percent) or 0
    return latency_ms > _MIN_BOUND_MS and is_busy(measured.cpu[Phase.BASELINE])


def is_throttled(spec: RunSpec) -> bool:
    """Return whether a lowered ceiling may keep a polled flood from being scored at its rate."""
    return spec.via == "polling" and spec.rate > spec.throttled_rate


def must_keep_up(spec: RunSpec) -> bool:
    if spec.via != "polling" or not spec.flood.must_keep_up or spec.rate > MUST_READ_RATE:
        return False
    if is_throttled(spec):
        return False
    in_transit = spec.rate * spec.allow_for_network_ms() / 1000
    return in_transit <= min(UPDATES_PER_POLL, spec.total_players * PLAYER_CAP)
