"""Streaks of consecutive solved dailies, for chats and players."""

from collections.abc import Collection
from typing import Final, NamedTuple

MILESTONES: Final = (3, 7, 14, 30, 100)
"""Streaks that are celebrated."""
_WEEK: Final = 7


class Streaks(NamedTuple):
    """The current and the longest streak, in solved days. ``current`` is 0 after a break."""

    current: int
    best: int


def measure_streaks(solved_days: Collection[int], today: int) -> Streaks:
    """Measure streaks up to ``today``, which does not count as missed yet.

    One missed day in any seven is forgiven, but adds nothing to the streak. A second one ends the
    streak and resets the allowance.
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
