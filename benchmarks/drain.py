"""Compares our queue with dramatiq and saq, using one worker process each, for docs/lanes.md.

The scenarios and queue settings are in ``benchmarks/queues.py``.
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
    yield from _compare("throughput, no-op jobs from 1,000 tenants", "jobs/s", runs, "jobs_per_s")
    runs = _run_in_turns("import", run_count)
    yield from _compare(
        "throughput, backlog of 3,000 jobs of 20 ms each", "jobs/s", runs, "jobs_per_s"
    )
    yield from _compare(
        "time to serve two small tenants during that backlog", "ms", runs, "late_ms"
    )
    for queue in QUEUES:
        served = _run(queue, "hang").late_count
        yield Figure(f"{queue}: other tenants served while 100 jobs hang", served, "of 20")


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
