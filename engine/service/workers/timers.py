"""The timed features, which act only once the watermark has passed their time.

Workers run each timer. A bot process saves the watermark only while one of them is due, so a
feature that reads the watermark must be in ``list_timers``.
"""

from collections.abc import Awaitable, Callable, Sequence, Sized
from functools import partial
from typing import Final, NamedTuple

from engine.service.admin.pause import end_due_pauses
from engine.service.core.context import Services
from engine.service.core.timing.watermark import Watermark
from engine.service.play.nights.timer import IDLE_INTERVAL_S, run_due_nights
from engine.service.play.rounds import end_due_rounds
from engine.service.workers.scheduler import STEP_MS, Scheduler
from engine.store import pauses, rounds
from engine.store.nights import records, schedules
from engine.store.statements import Connection

_CLOCK_S: Final = 1
_SWEEP_S: Final = 5


class Timer(NamedTuple):
    """A timed feature.

    Attributes:
        find_due: Finds what is due at a time, up to a limit.
        step: Handles what is due. It runs again after ``busy_s`` if it returns True.
        is_on_calendar: Whether its times are those of ``QueueClock.calendar_ms``.
    """

    find_due: Callable[[Connection, int, int], Awaitable[Sized]]
    step: Callable[[Services], Awaitable[bool | None]]
    interval_s: float
    busy_s: float = 1
    is_on_calendar: bool = False


def list_timers(services: Services) -> list[Timer]:
    """Return the timers of rounds, pauses, game nights and their schedules."""
    return [
        Timer(rounds.find_due, end_due_rounds, _CLOCK_S),
        Timer(pauses.find_due, _end_pauses, _CLOCK_S),
        Timer(records.find_due, run_due_nights, IDLE_INTERVAL_S, busy_s=_CLOCK_S),
        Timer(
            schedules.find_due,
            Scheduler(services.clock).run_due_events,
            _SWEEP_S,
            busy_s=STEP_MS / 1_000,
            is_on_calendar=True,
        ),
    ]


async def _end_pauses(services: Services) -> None:
    """Lift the due pauses, and continue the game nights that they held.

    A pause that /resume has lifted early is also due.
    """
    if await end_due_pauses(services):
        await run_due_nights(services)


def build_watermark(services: Services) -> Watermark:
    """Return a watermark that is saved whenever a timer waits for it."""
    is_awaited = partial(_is_any_due, services, list_timers(services))
    return Watermark(services.redis, services.background, is_awaited)


async def _is_any_due(services: Services, timers: Sequence[Timer], at_ms: int) -> bool:
    calendar_ms = services.clock.to_calendar(at_ms)
    async with services.database.reading() as sql:
        for timer in timers:
            if await timer.find_due(sql, calendar_ms if timer.is_on_calendar else at_ms, 1):
                return True
    return False
