"""The rules of game night, an hour in which the bot starts one round after another."""

import re
from itertools import count
from typing import Final, NamedTuple, Self

from engine.game.days import HOUR_MS, find_hour_ms, local_day_of, weekday_of
from engine.game.messages import NightNews

EVERY_DAY: Final = 7
"""Stands in for a weekday. Monday is 0."""
NIGHT_MS: Final = HOUR_MS
BREAK_MS: Final = 20_000
"""The time between a win and the next round."""
LAST_WIN_MS: Final = 2 * 60_000
"""A win ends the night if less than this is left of it."""
MIN_ROUND_MS: Final = 60_000
"""No round starts with less time than this, which a delay may have left."""
MAX_CALLED: Final = 5
"""The number of players that the announcement mentions. Telegram notifies only about that many."""
MAX_IDLE_NIGHTS: Final = 3
"""Game night turns itself off after this many nights in a row without a guess."""


class NightTime(NamedTuple):
    """A weekday or ``EVERY_DAY``, and a local hour."""

    weekday: int
    hour: int

    def encode(self) -> str:
        """Return the value of a menu button, such as ``4-20``."""
        return f"{self.weekday}-{self.hour}"

    @classmethod
    def decode(cls, value: str) -> Self | None:
        """Parse the value of a menu button, or return None if it isn't a time."""
        found = re.fullmatch("([0-7])-(1?[0-9]|2[0-3])", value)
        return cls(*map(int, found.groups())) if found else None

    def find_next_ms(self, from_ms: int, time_zone: str) -> int:
        """Return the Unix time of the first game night at or after ``from_ms``."""
        days = count(local_day_of(from_ms, time_zone) - 1)  # a skipped hour falls on the next date
        night_days = (day for day in days if self.weekday in {EVERY_DAY, weekday_of(day)})
        starts_ms = (find_hour_ms(day, self.hour, time_zone) for day in night_days)
        return next(each for each in starts_ms if each >= from_ms)

    def describe_next(self, now_ms: int, time_zone: str, *, was_idle: bool = False) -> NightNews:
        """Describe the first game night after the Unix time ``now_ms``."""
        next_ms = self.find_next_ms(now_ms + 1, time_zone)
        days_ahead = local_day_of(next_ms, time_zone) - local_day_of(now_ms, time_zone)
        return NightNews(next_ms, time_zone, was_idle, days_ahead)
