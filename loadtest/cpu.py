"""Measures total CPU usage, and how much of it comes from processes outside the load test."""

import time
from contextlib import suppress

import psutil

from loadtest.measurements import CpuUse


class CpuMeter:
    """Measures CPU usage since its creation. This process and its children count as the test."""

    def __init__(self) -> None:
        psutil.cpu_percent()  # starts the interval
        self._started_s = time.monotonic()
        self._own_s = _read_own_cpu_s()

    def read(self) -> CpuUse:
        """Return the average CPU usage. Call this only once, before creating the next meter."""
        cores = psutil.cpu_count() or 1
        busy = psutil.cpu_percent() / 100 * cores
        own_s = _read_own_cpu_s() - self._own_s
        elapsed_s = time.monotonic() - self._started_s
        others = max(busy - own_s / elapsed_s, 0)
        return CpuUse(cores, round(busy, 2), round(others, 2))


def _read_own_cpu_s() -> float:
    this = psutil.Process()
    total_s = 0.0
    for process in [this, *this.children(recursive=True)]:
        with suppress(psutil.NoSuchProcess):
            times = process.cpu_times()
            total_s += times.user + times.system + times.children_user + times.children_system
    return total_s
