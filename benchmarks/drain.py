"""One worker process of the lanes, dramatiq and saq on the same jobs. Used by docs/lanes.md.

``benchmarks/queues.py`` has the scenarios, and the settings of each queue.
"""

import json
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter

from benchmarks.figure import Figure, compare, open_valkey
from benchmarks.queues import QUEUES, Result


def measure(*, is_quick: bool) -> Iterator[Figure]:
    run_count = 1 if is_quick else 5
    runs = _run_in_turns("empty", run_count)
    yield from _compare("empty jobs of 1,000 tenants", "jobs/s", runs, "jobs_per_s")
    runs = _run_in_turns("import", run_count)
    yield from _compare("3,000 jobs of 20 ms", "jobs/s", runs, "jobs_per_s")
    yield from _compare("two small tenants behind them", "ms", runs, "late_ms")
    for queue in QUEUES:
        served = _run(queue, "hang").late_count
        yield Figure(f"{queue}: tenants served beside 100 jobs that hang", served, "of 20")


def _compare(
    what: str, unit: str, runs: Mapping[str, Sequence[Result]], field: str
) -> Iterator[Figure]:
    values = {queue: list(map(attrgetter(field), results)) for queue, results in runs.items()}
    yield compare(what, unit, values["lanes"], "dramatiq", values["dramatiq"])
    yield compare(what, unit, values["lanes"], "saq", values["saq"])


def _run_in_turns(scenario: str, run_count: int) -> dict[str, list[Result]]:
    runs = defaultdict(list)
    for _ in range(run_count):
        for queue in QUEUES:
            runs[queue].append(_run(queue, scenario))
    return runs


def _run(queue: str, scenario: str) -> Result:
    with open_valkey() as url:
        command = [sys.executable, "-m", "benchmarks.queues", queue, scenario, url]
        output = subprocess.check_output(command)
    return Result(**json.loads(output.splitlines()[-1]))
