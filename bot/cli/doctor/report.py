"""Prints the result of each check."""

import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final

import typer

from bot.errors import ProgramError
from bot.settings.env_file import explain_overrides
from engine.lanes import REDIS_ERRORS
from engine.store.sqlite import CorruptFileError
from migrations.schema import WrongSchemaError

_MAX_CLOCK_SKEW_S: Final = 5
_MAX_ROUND_TRIP_MS: Final = 20
"""A guess takes about 20 round trips to the servers, so players notice anything slower."""


class Report:
    """Prints a line for each check."""

    def __init__(self) -> None:
        self.has_problems = False

    def ok(self, text: str) -> None:
        typer.echo(f"ok       {text}")

    def problem(self, text: str) -> None:
        """Print a failed check, and set ``has_problems``."""
        self.has_problems = True
        typer.echo(f"PROBLEM  {explain_overrides(text)}")

    def warn(self, text: str) -> None:
        """Print a warning. Warnings do not affect the exit code."""
        typer.echo(f"warning  {text}")

    def note(self, text: str) -> None:
        typer.echo(f"note     {text}")

    @contextmanager
    def catch_problem(self) -> Iterator[None]:
        """Catch expected errors and report them as failed checks, so later checks still run."""
        try:
            yield
        except (ProgramError, WrongSchemaError, CorruptFileError) as error:
            self.problem(str(error))
        except REDIS_ERRORS as error:
            self.problem(f"cannot use Redis ({error}); check that all nodes accept commands")


def check_clock(report: Report, server: str, server_time_s: float) -> None:
    """Compare the local clock with the Unix time of a server."""
    difference_s = abs(time.time() - server_time_s)
    if difference_s > _MAX_CLOCK_SKEW_S:
        report.problem(
            f"the local clock differs from {server} by {difference_s:.0f} s; run `timedatectl "
            "set-ntp true` on your machines"
        )
    else:
        report.ok(f"the local clock is in sync with {server}")


async def check_round_trip(
    report: Report, server: str, ping: Callable[[], Awaitable[object]]
) -> None:
    """Report the fastest of five requests, because a loaded machine delays some of them."""
    samples_ms = []
    for _ in range(5):
        started_s = time.monotonic()
        await ping()
        samples_ms.append((time.monotonic() - started_s) * 1_000)
    text = f"a round trip to {server} takes {min(samples_ms):.1f} ms"
    if min(samples_ms) > _MAX_ROUND_TRIP_MS:
        report.warn(f"{text}, which slows the game; run the bot and its servers in one region")
    else:
        report.ok(text)
