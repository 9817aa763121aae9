"""Throughput of one worker on no-op jobs, compared with other queues."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from benchmarks.figure import Figure, compare, open_valkey
from benchmarks.processes import find_baseline_python
from benchmarks.queues import GROUPS, read_result, send, start_worker

_NODE: Final = Path(__file__).parent / "node" / "drain.cjs"
_AIMS: Final = {
    "baseline": "0.95x",
    "dramatiq": "12x, never below 10.5",
    "groupmq": "7x, never below 6.3",
    "bullmq": "4x, never below 3.2",
}


def measure(*, is_quick: bool) -> Iterator[Figure]:
    """Compare with dramatiq, and with GroupMQ and BullMQ if ``CODEMOJEX_NODE_PEERS`` has them."""
    folder = os.environ.get("CODEMOJEX_NODE_PEERS")
    jobs = (
        {"lanes": 30_000, "dramatiq": 3_000} if is_quick else {"lanes": 100_000, "dramatiq": 10_000}
    )
    baseline_python = find_baseline_python()
    per_s = defaultdict(list)
    for _ in range(2 if is_quick else 5):
        for name, count in jobs.items():
            per_s[name].append(_drain(name, count))
        if baseline_python is not None:
            per_s["baseline"].append(_drain("lanes", jobs["lanes"], baseline_python))
        for name in ("groupmq", "bullmq") if folder else ():
            per_s[name].append(
                _drain_by_node(name, str(Path(folder or "").absolute()), jobs["lanes"] // 3)
            )
    for name in list(per_s)[1:]:
        yield compare(
            f"jobs drained, {GROUPS:,} groups",
            "jobs/s",
            per_s["lanes"],
            name,
            per_s[name],
            aim=_AIMS[name],
        )


def _drain(name: str, jobs: int, python: str = sys.executable) -> float:
    with open_valkey() as url:
        send(name, url, jobs)
        with start_worker(name, url, jobs, python) as worker:
            return read_result(worker)["per_s"]


def _drain_by_node(name: str, folder: str, jobs: int) -> float:
    with open_valkey() as url:
        command = [
            "node",
            str(_NODE),
            name,
            folder,
            url.removeprefix("unix://"),
            str(jobs),
            str(GROUPS),
        ]
        output = subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout  # noqa: S603 - our own
    return float(json.loads(output))
