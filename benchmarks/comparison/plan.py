"""The load and duration of each part of the comparison."""

from dataclasses import dataclass
from typing import Final, NamedTuple


class Step(NamedTuple):
    """One point of the flood sweep. Each bot gets ``turns`` turns, in alternation.

    Attributes:
        rate: Guesses per second in the flooding room. Polling delivers at most 100 updates per
            ``Plan.flood_round_trip_ms``, plus the time to send them.
        warm_up_s: Latency is measured after this time, when any load shedding has begun.
        measure_s: How long latency is measured per turn. Three turns yield about 200 guesses.
    """

    rate: int
    turns: int = 3
    warm_up_s: float = 1
    measure_s: float = 6.8


@dataclass(frozen=True, slots=True)
class Plan:
    """Benchmark parameters. The defaults produce the table in docs/scaling.md.

    Attributes:
        wave_size: The number of groups that act simultaneously while CPU time is measured.
        cpu_warm_up_s: Codemojex deletes a board ten seconds after replacing it, so it takes at
            least that long to reach a steady state.
        steps: The flood sweep. An overload needs one long turn, because it takes time to build up.
        stall_rate: The flood rate during the database stall.
        stall_s: How long writers are blocked. The default SQLite busy timeout is five seconds.
        after_stall_s: How long latency is measured after the stall.
        grace_s: How long a bot gets to catch up after the load has stopped.
    """

    wave_size: int = 200
    cpu_warm_up_s: float = 12
    cpu_measure_s: float = 20
    quiet_groups: int = 100
    steps: tuple[Step, ...] = (
        Step(0),
        Step(300),
        Step(800),
        Step(1_500, turns=1, warm_up_s=8, measure_s=20.4),
        Step(2_500, turns=1, warm_up_s=8, measure_s=9),
    )
    flood_round_trip_ms: int = 30
    stall_rate: int = 500
    stall_s: float = 4.5
    after_stall_s: float = 7.5
    before_stall_s: float = 3
    grace_s: float = 5


QUICK_PLAN: Final = Plan(
    wave_size=4,
    cpu_warm_up_s=0,
    cpu_measure_s=0.1,
    quiet_groups=20,
    steps=(
        Step(0, turns=1, warm_up_s=0, measure_s=1),
        Step(200, turns=2, warm_up_s=0, measure_s=0.5),
    ),
    stall_rate=100,
    stall_s=0.5,
    after_stall_s=1,
    before_stall_s=0,
    grace_s=0.5,
)
