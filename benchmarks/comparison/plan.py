"""The load and duration of each part of the comparison."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Plan:
    """Benchmark parameters. The defaults produce the table in docs/scaling.md.

    Attributes:
        wave_size: The number of groups that act simultaneously while CPU time is measured.
        cpu_warm_up_s: Codemojex deletes a board ten seconds after replacing it, so it takes at
            least that long to reach a steady state.
        flood_rates: Guesses per second in the flooding room, for each step of the sweep. Polling
            delivers at most 100 updates per ``flood_round_trip_ms``, plus the time to send them.
        flood_warm_up_s: Latency is measured after this time, when any load shedding has begun.
        stall_rate: The flood rate during the database stall.
        stall_s: How long writers are blocked. The default SQLite busy timeout is five seconds.
        after_stall_s: How long latency is measured after the stall.
        grace_s: How long a bot gets to catch up after the load has stopped.
    """

    wave_size: int = 200
    cpu_warm_up_s: float = 12
    cpu_measure_s: float = 20
    quiet_groups: int = 100
    flood_rates: tuple[int, ...] = (300, 800, 1_500, 2_000, 2_500)
    flood_round_trip_ms: int = 30
    flood_warm_up_s: float = 8
    stall_rate: int = 500
    stall_s: float = 4.5
    after_stall_s: float = 7.5
    latency_warm_up_s: float = 3
    latency_measure_s: float = 9
    grace_s: float = 5


QUICK_PLAN: Final = Plan(
    wave_size=4,
    cpu_warm_up_s=0,
    cpu_measure_s=0.1,
    quiet_groups=20,
    flood_rates=(100, 200),
    flood_warm_up_s=0,
    stall_rate=100,
    stall_s=0.5,
    after_stall_s=1,
    latency_warm_up_s=0,
    latency_measure_s=1,
    grace_s=0.5,
)
