"""Latency samples, percentiles, and a check that the load generator doesn't distort them."""

import asyncio
import math
import time
from collections.abc import Coroutine, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from statistics import fmean
from typing import Final

_MAX_CPU_SHARE: Final = 0.9
_MAX_MEAN_LAG_S: Final = 0.025
"""A quarter of the simulated round-trip time."""
_TICK_S: Final = 0.02
OVERLOADED: Final = "the load generator was overloaded; try again on an idle machine"


@dataclass(slots=True)
class Request:
    """A message or button press whose reply must contain ``expected``. Times are monotonic."""

    expected: str
    sent_s: float = field(default_factory=time.monotonic)
    replied_s: float | None = None
    replied: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def latency_s(self) -> float:
        """The reply latency, or the time elapsed so far if there is no reply yet."""
        return (self.replied_s or time.monotonic()) - self.sent_s

    def complete(self) -> None:
        self.replied_s = time.monotonic()
        self.replied.set()


@dataclass(frozen=True, slots=True)
class Latency:
    """A latency percentile. It is a lower bound if missing replies could still raise it."""

    value_s: float
    is_lower_bound: bool

    def __str__(self) -> str:
        if self.is_lower_bound:
            return f"over {self.value_s:.1f} s"
        return f"{self.value_s:.2f} s"


def compute_percentile(requests: Sequence[Request], percent: int) -> Latency:
    """Return a latency percentile, using the nearest-rank method."""
    by_latency = sorted(requests, key=lambda request: request.latency_s)
    fastest = by_latency[: math.ceil(percent * len(requests) / 100)]
    return Latency(fastest[-1].latency_s, any(it.replied_s is None for it in fastest))


def select_since(began_s: float, histories: Iterable[Sequence[Request]]) -> list[Request]:
    """Return the requests of all chats that were sent at or after ``began_s``."""
    return [request for history in histories for request in history if request.sent_s >= began_s]


async def wait_for_replies(requests: Iterable[Request], timeout_s: float | None = None) -> None:
    """Return when all requests have a reply, or when the timeout expires."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            for request in requests:
                await request.replied.wait()


async def detect_overload(measuring: Coroutine[None, None, object]) -> bool:
    """Run a measurement, and return whether the load generator was overloaded during it.

    This process simulates both the players and Telegram. If it saturates a core or its event loop
    lags, the measured latencies are too high.
    """
    began_s = time.monotonic()
    began_cpu_s = time.process_time()
    lags_s = []
    async with asyncio.TaskGroup() as tasks:
        measurement = tasks.create_task(measuring)
        while not measurement.done():
            due_s = time.monotonic() + _TICK_S
            await asyncio.sleep(_TICK_S)
            lags_s.append(time.monotonic() - due_s)
    cpu_share = (time.process_time() - began_cpu_s) / (time.monotonic() - began_s)
    return cpu_share > _MAX_CPU_SHARE or fmean(lags_s) > _MAX_MEAN_LAG_S
