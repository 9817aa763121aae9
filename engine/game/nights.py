"""The rules of game night, a fixed time in which the bot starts one round after another."""

import re
from itertools import count
from typing import Final, NamedTuple, Self

from engine.game.days import HOUR_MS, find_hour_ms, local_day_of, weekday_of
from engine.game.messages import NextNight
from engine.ids import ChatId, NightId, RoomId

EVERY_DAY: Final = 7
"""Stands in for a weekday. Monday is 0."""
NIGHT_MS: Final = HOUR_MS
MIN_MINUTES: Final = 5
MAX_MINUTES: Final = 180
"""The range of durations that /gamenight accepts."""
BREAK_MS: Final = 20_000
"""The time between two rounds."""
_MIN_ROUND_MS: Final = 2 * 60_000
_TIMER_LAG_MS: Final = 5_000
"""How late the timer may start a round.

A break announces the next round only if that round could still start after this delay.
"""
FINAL_ROWS: Final = 10
"""The length of the table at the end of a night."""
MAX_CALLED: Final = 5
"""The number of players that the call mentions. Telegram notifies only about that many."""
MAX_IDLE_NIGHTS: Final = 3
"""Game night turns itself off after this many nights in a row without a guess."""


class Night(NamedTuple):
    """One game night, running or past. Times are ``QueueClock.now_ms`` values.

    Attributes:
        due_ms: When the next round is due. This equals ``ends_ms`` while none is, as during a round
            or a pause, and is None once the night is over.
        is_scheduled: False if an admin has started the night, and no scheduled one has joined it.
        is_announced: Whether the call has been sent, which happens once the room is free to play.
    """

    id: NightId
    chat_id: ChatId
    room_id: RoomId
    starts_ms: int
    ends_ms: int
    due_ms: int | None
    is_scheduled: bool = False
    is_announced: bool = False

    @property
    def is_over(self) -> bool:
        """Whether the timer or an admin has ended the night. The timer acts after ``ends_ms``."""
        return self.due_ms is None

    @property
    def next_round_ms(self) -> int | None:
        """When the next round is due, or None if none is."""
        return None if self.due_ms == self.ends_ms else self.due_ms

    def has_time_for_round(self, at_ms: int) -> bool:
        """Return whether the night may still start a round at a time."""
        return at_ms <= self.ends_ms - _MIN_ROUND_MS

    def is_nearly_over(self, at_ms: int) -> bool:
        """Return whether no round could follow a break that begins at a time."""
        return not self.has_time_for_round(at_ms + BREAK_MS + _TIMER_LAG_MS)

    def cut_short(self, at_ms: int) -> Self:
        """Return the night with no further round, and an end no later than ``at_ms``."""
        ends_ms = min(self.ends_ms, at_ms)
        return self._replace(ends_ms=ends_ms, due_ms=ends_ms)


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

    def describe_next(self, now_ms: int, time_zone: str) -> NextNight:
        """Describe the first game night after the Unix time ``now_ms``."""
        next_ms = self.find_next_ms(now_ms + 1, time_zone)
        days_ahead = local_day_of(next_ms, time_zone) - local_day_of(now_ms, time_zone)
        return NextNight(next_ms, time_zone, days_ahead)
