"""Measures how busy this machine is, and how much of that is the test's own work."""

import time
from contextlib import suppress

import psutil

from loadtest.measurements import CpuUse


class CpuMeter:
    """Measures from its creation. The test's own work is that of this process and its children."""

    def __init__(self) -> None:
        psutil.cpu_percent()  # starts the interval
        self._started_s = time.monotonic()
        self._own_s = _read_own_cpu_s()

    def read(self) -> CpuUse:
        """Call this once, before the next meter is created."""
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
