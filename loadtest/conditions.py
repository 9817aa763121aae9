"""Checks the preconditions of a run: enough load, and a machine that was otherwise idle."""

from typing import Final

from loadtest.checks import Check, Reading, is_within, require
from loadtest.measurements import CpuUse, Measurements, Phase, format_ms
from loadtest.scenarios import BACKLOG
from loadtest.specs import RunSpec

_MIN_RATE_SHARE: Final = 0.95
_MAX_UNSENT_UPDATES: Final = 4
"""Each of the four flooders in Locust rounds its share down, which matters at a low rate."""
_MAX_LAG_MS: Final = 50
_MAX_LAG_SHARE: Final = 0.1
"""Simulator lag below this fraction of the quiet-room p95 latency is considered negligible."""
_MIN_CONTROL_P95_MS: Final = 5_000
_MIN_FREE_CORES: Final = 1.5


def is_busy(cpu: CpuUse) -> bool:
    return cpu.others > _count_spare_cores(cpu)


def _count_spare_cores(cpu: CpuUse) -> float:
    return cpu.cores - min(_MIN_FREE_CORES, cpu.cores - 0.5)


def check_fifo_is_slow(spec: RunSpec, measured: Measurements) -> Check:
    """Check that the load delays quiet rooms under FIFO. If not, the comparison is invalid."""
    p95_ms = measured.latency_ms(Phase.FLOOD, 95)
    minimum_ms = _MIN_CONTROL_P95_MS + spec.allow_for_network_ms()
    detail = f"p95 {format_ms(p95_ms)}, must exceed {minimum_ms:,} ms"
    holds = p95_ms is not None and p95_ms > minimum_ms
    if not holds:
        detail += "; lower --duration or --flooding-rooms"
    return require("Latency under FIFO", detail, Reading(p95_ms, minimum_ms, "ms"), holds=holds)


def check_machine(spec: RunSpec, measured: Measurements) -> Check:
    uses = list(measured.cpu.values())
    if spec.setup == "staging":  # a local staging bot would count as other load during the flood
        uses = [measured.cpu[Phase.BASELINE]]
    worst = max(uses, key=lambda use: use.others)
    detail = f"other processes used {worst.others:.1f} of {worst.cores} cores"
    holds = not is_busy(worst)
    if not holds:
        detail += "; stop them and try again"
    return require(
        "Available CPU",
        detail,
        Reading(worst.others, _count_spare_cores(worst), "cores"),
        holds=holds,
    )


def check_lag(measured: Measurements) -> Check:
    detail = f"p95 event loop lag {format_ms(measured.lag_ms)}"
    limit_ms = max(_MAX_LAG_MS, (measured.latency_ms(Phase.FLOOD, 95) or 0) * _MAX_LAG_SHARE)
    holds = is_within(measured.lag_ms, limit_ms)
    if not holds:
        detail += "; lower --rate or free up CPU"
    return require("Simulator lag", detail, Reading(measured.lag_ms, limit_ms, "ms"), holds=holds)


def check_generator(spec: RunSpec, measured: Measurements) -> Check:
    sent = measured.generated - measured.missed
    target = int(spec.rate * measured.flood_s)
    minimum = min(target * _MIN_RATE_SHARE, max(target - _MAX_UNSENT_UPDATES, 0))
    holds = sent >= minimum
    detail = "sent in a single burst"
    if spec.rate:
        detail = f"sent {sent / measured.flood_s:,.0f}/s, target {spec.rate:,}/s"
    if measured.missed:
        detail += f"; {measured.missed:,} requests failed, see Locust's report"
    elif not holds:
        detail += "; lower --rate or free up CPU"
    return require("Generated load", detail, Reading(sent, minimum, "updates"), holds=holds)


def check_slow_mode(spec: RunSpec, measured: Measurements) -> Check:
    holds = measured.refused_calls >= spec.flooding_rooms
    detail = f"{measured.refused_calls:,} messages were rate-limited (HTTP 429)"
    if not holds:
        detail += "; raise --rate or --duration"
    reading = Reading(measured.refused_calls, spec.flooding_rooms, "calls")
    return require("Slow mode triggered", detail, reading, holds=holds)


def check_backlog(backlog: int) -> Check:
    holds = backlog >= BACKLOG
    detail = f"{backlog:,} guesses were queued when scoring resumed"
    if not holds:
        detail += f"; raise --players to reach {BACKLOG:,}"
    return require("Initial backlog", detail, Reading(backlog, BACKLOG, "guesses"), holds=holds)
