"""A pytest plugin that keeps tests from depending on the time of day or the day of the week."""

import time
from typing import Final

import pytest

from engine.game.days import DAY_MS, HOUR_MS
from engine.service.core.timing.clock import QueueClock
from testbed.fake_telegram import chats

_WEEK_MS: Final = 7 * DAY_MS
_START_MS: Final = 11 * HOUR_MS + 5 * 60_000
"""11:05 UTC leaves at least ten minutes until the next full hour in every time zone."""
_LONGEST_TEST_S: Final = 180


def find_shift_ms() -> int:
    """Return the time until midday on a Thursday that is at least a week away."""
    now_ms = time.time_ns() // 1_000_000
    return 2 * _WEEK_MS - now_ms % _WEEK_MS + _START_MS  # the Unix epoch was on a Thursday


@pytest.fixture(autouse=True)
def _midday(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Start the game calendar and the fake Telegram at midday on a Thursday, over a week ahead.

    The shift is large, so that a test that confuses the calendar with the system clock always
    fails. Tests that set their own dates are left alone, as are those marked ``real_calendar``.
    """
    if {"calendar", "clock"} & set(request.fixturenames):
        return
    if request.node.get_closest_marker("real_calendar"):
        _wait_if_midnight_is_near()
        return
    shift_ms = find_shift_ms()
    sync = QueueClock.sync

    async def sync_and_shift(clock: QueueClock) -> None:
        await sync(clock)
        clock.ahead_ms -= shift_ms

    monkeypatch.setattr(QueueClock, "sync", sync_and_shift)
    monkeypatch.setattr(chats, "clock_shift_ms", shift_ms)


def _wait_if_midnight_is_near() -> None:
    """Keep a test within one UTC date. We can't shift the calendar of a subprocess."""
    until_midnight_s = -time.time() % (DAY_MS / 1_000)
    if until_midnight_s < _LONGEST_TEST_S:
        time.sleep(until_midnight_s)
