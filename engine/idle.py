"""Lets low-priority work wait for an idle process, because asyncio has no task priorities.

asyncio runs ready tasks in FIFO order. A guess in a quiet room needs dozens of short steps, and
each step can wait behind a batch of a flooding room. So the batch waits instead, as with
``SCHED_IDLE`` in Linux. That also holds for a backlog, because clearing it a little sooner would
cost quiet rooms much more latency. Only one batch per worker waits, because a worker that leased
every busy room would defeat weights and scaling.

We measure CPU time instead of tracking quiet guesses, so commands and the Mini App benefit too. A
coarse CPU clock, as on WSL 1 or gVisor, makes the process look idle, which disables the wait.
"""

import asyncio
import time
from collections.abc import Callable, Collection
from typing import Final

_STEP_S: Final = 0.002
"""Longer than a local Redis round trip, so that a task that is waiting for one is noticed."""
_MAX_IDLE_CPU_S: Final = _STEP_S / 4


async def wait_until_idle(
    max_wait_ms: float,
    *,
    after: Collection[asyncio.Task[None]] = (),
    until: Callable[[], bool] = lambda: False,
) -> None:
    """Return once the process has used almost no CPU time for 2 ms, or after ``max_wait_ms``.

    Args:
        max_wait_ms: The limit that keeps the caller from starving.
        after: Tasks that keep the process from counting as idle, even while they wait for I/O.
        until: Ends the wait as soon as it returns True.
    """
    deadline_s = time.monotonic() + max_wait_ms / 1000
    while time.monotonic() < deadline_s and not until():
        cpu_before_s = time.process_time()
        await asyncio.sleep(_STEP_S)
        used_s = time.process_time() - cpu_before_s
        if used_s < _MAX_IDLE_CPU_S and all(task.done() for task in after):
            return
