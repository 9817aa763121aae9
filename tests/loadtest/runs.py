"""Builds the measurements and results of load test runs."""

from dataclasses import replace
from typing import Any

from loadtest.measurements import (
    Audit,
    CpuUse,
    Depth,
    Flood,
    Measurements,
    OrdinaryGuesses,
    Overload,
    PauseCpu,
    Phase,
    Sample,
    TimedGuess,
)
from loadtest.options import parse_options
from loadtest.specs import RunSpec
from loadtest.verdict import Result, judge

IDLE = CpuUse(cores=2, busy=1.2, others=0.5)
FLOOD = Flood(1_800, scored=1_800, refused=0, waiting=0, p95_ms=1_000, max_ms=5_000)


def answer(count: int, latency_ms: float, phase: Phase = Phase.FLOOD) -> list[TimedGuess]:
    return [TimedGuess(0, phase, latency_ms, is_answered=True)] * count


def with_p95(latency_ms: float, baseline_ms: float = 20) -> list[TimedGuess]:
    during_flood = answer(94, 20) + answer(1, latency_ms) + answer(5, 9_000)
    return answer(100, baseline_ms, Phase.BASELINE) + during_flood


def with_backlog(*totals: int) -> list[Depth]:
    """Return one sample for each second."""
    return [Depth(at_s, 0, total, in_flight=8) for at_s, total in enumerate(totals)]


def ordinary_guesses(scored: int, latency_ms: float = 200) -> OrdinaryGuesses:
    return OrdinaryGuesses(9, [TimedGuess(5, Phase.FLOOD, latency_ms, is_answered=True)] * scored)


def list_specs(line: str) -> list[RunSpec]:
    return list(parse_options(["--scenario", *line.split()]).specs)


def measure(spec: RunSpec, **changes: Any) -> Measurements:
    """Build measurements that are just within every threshold, then apply ``changes``."""
    measured = Measurements(
        generated=spec.rate * 10 * 95 // 100,
        lag_ms=50,
        ceiling=8,
        backlog=4_800 if spec.scenario == "backlog" else None,
        cleared_s=4,
        shed=0,
        ordinary=ordinary_guesses(9),
        pause_ms=1_000,
        pause_cpu=PauseCpu(0.4, 0.39),
        audit=Audit(500, 0, 0),
        flood=FLOOD,
        cpu={Phase.BASELINE: IDLE, Phase.FLOOD: IDLE},
        phase_starts_s={Phase.FLOOD: 0, Phase.SETTLING: 10},
        guesses=with_p95(200),
        depths=with_backlog(10, 900, 60),
    )
    return replace(measured, **changes)


def run(line: str, fifo: dict[str, Any] | None = None, **changes: Any) -> Result:
    """Evaluate the last run of a command line. ``fifo`` overrides the control measurements."""
    *controls, spec = list_specs(line)
    of_controls = {"guesses": with_p95(8_000), "cleared_s": 2} | (fifo or {})
    earlier = [judge(control, measure(control, **of_controls), []) for control in controls]
    return judge(spec, measure(spec, **changes), earlier)


def overload(onset_ms: float = 9_000, later_ms: float = 1_000) -> dict[str, Any]:
    """Return measurement overrides for a run that sheds load. The defaults barely pass."""
    onset = [TimedGuess(3.9, Phase.FLOOD, onset_ms, is_answered=True)] * 40
    later = [TimedGuess(4, Phase.FLOOD, later_ms, is_answered=True)] * 60
    return {
        "guesses": answer(100, 20, Phase.BASELINE) + onset + later,
        "shed": 25_000,
        "flood": Flood(30_000, scored=2_360, refused=0),
        "steadily_scored": 360,
        "overload": Overload(started_s=0, may_shed_s=2, caught_up_s=4),
        "samples": [Sample(0, shed=7), Sample(1.9, shed=7), Sample(2, shed=900)],
    }
