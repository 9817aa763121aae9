"""Event loop setup, signal handling and graceful shutdown."""

import asyncio
import gc
import os
import signal
import sys
from collections.abc import Callable, Coroutine
from typing import Any

import uvloop


async def run_until_one_ends(stop: asyncio.Event, *jobs: Coroutine[Any, Any, None]) -> None:
    """Run ``jobs`` concurrently until one finishes, then set ``stop`` and wait for the rest.

    If any job failed, its exception is re-raised after all jobs have finished.
    """
    tasks = [asyncio.create_task(job) for job in jobs]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    stop.set()
    for outcome in await asyncio.gather(*tasks, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome


def run_until_signal[T](main: Callable[[asyncio.Event], Coroutine[Any, Any, T]]) -> T:
    """Run ``main`` on a new event loop.

    The first SIGINT or SIGTERM requests a graceful shutdown by setting the event passed to
    ``main``. A second signal exits immediately.
    """

    async def with_signals() -> T:
        stop = asyncio.Event()

        def handle(number: int) -> None:
            if stop.is_set():
                os._exit(128 + number)  # unfinished jobs are retried when their leases expire
            stop.set()

        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, handle, number)
        return await main(stop)

    tune_interpreter()
    return asyncio.run(with_signals(), loop_factory=uvloop.new_event_loop)


def tune_interpreter() -> None:
    """Configure garbage collection and the GIL. Call this after importing the application."""
    # Exclude imported modules from garbage collection. Under load, rescanning them takes a seventh
    # of the run time and causes pauses of up to 250 ms.
    gc.freeze()
    gc.set_threshold(20_000)
    # Shorten the GIL switch interval. The SQLite thread acquires the GIL several times per commit,
    # and by default would wait 5 ms each time.
    sys.setswitchinterval(0.000_2)
