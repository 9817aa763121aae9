"""The time of a group's game night, at which the bot starts a round by itself."""

import re
from typing import Final, NamedTuple, Self

from engine.game.days import find_next_hour_ms, local_day_of, weekday_of

EVERY_DAY: Final = 7
"""Stands in for a weekday. Monday is 0."""
NIGHT_MINUTES: Final = 60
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
        starts_ms = find_next_hour_ms(from_ms, self.hour, time_zone)
        while self.weekday not in {EVERY_DAY, weekday_of(local_day_of(starts_ms, time_zone))}:
            starts_ms = find_next_hour_ms(starts_ms + 1, self.hour, time_zone)
        return starts_ms
