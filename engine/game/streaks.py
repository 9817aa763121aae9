"""Calculates daily puzzle streaks for chats and players."""

from collections.abc import Collection
from typing import Final, NamedTuple

MILESTONES: Final = (3, 7, 14, 30, 100)
"""The streak lengths, in days, that are announced as milestones."""
_WEEK: Final = 7


class Streaks(NamedTuple):
    """The current and longest streaks, in days. ``current`` is 0 if the streak was broken."""

    current: int
    best: int


def measure_streaks(solved_days: Collection[int], today: int) -> Streaks:
    """Calculate the current and longest streaks. An unsolved ``today`` doesn't count as missed.

    One missed day is allowed in any seven-day period, but doesn't add to the streak. A second
    missed day ends the streak and resets the allowance.
    """
    solved = set(solved_days)
    current = 0
    best = 0
    forgiven: int | None = None
    for day in range(min(solved, default=today), today + 1):
        if day in solved:
            current += 1
            best = max(best, current)
        elif day == today:
            break
        elif current and (forgiven is None or day - forgiven >= _WEEK):
            forgiven = day
        else:
            current = 0
            forgiven = None
    return Streaks(current, best)
