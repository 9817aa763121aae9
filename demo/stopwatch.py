"""Measures how long guesses wait: from being sent to Telegram until their scores are stored."""

import time
from collections import deque
from typing import Final, Literal, NamedTuple

from engine.game.request_id import Press, RequestId, message_request_id
from engine.service.core.context import Services
from engine.store import guesses
from testbed import fake_telegram

CHECK_S: Final = 0.01
"""How often the stopwatch looks for scores. A measured wait is too long by up to this much."""
_HISTORY_S: Final = 45
"""A little more than the plot shows."""
_GIVE_UP_S: Final = 60
"""Talk and refused guesses never get a score."""

Sender = Literal["you", "quiet", "flood"]
"""The visitor, a simulated player of a quiet room, or a player of the flooding room."""


class Wait(NamedTuple):
    """``scored_at`` is a time of the monotonic clock."""

    sender: Sender
    scored_at: float
    duration_s: float


class _Timer(NamedTuple):
    sender: Sender
    sent_at: float


class Stopwatch:
    """``waits`` has the recent measurements, oldest first."""

    def __init__(self, services: Services) -> None:
        self.waits: deque[Wait] = deque()
        self._database = services.database
        self._timers: dict[RequestId, _Timer] = {}

    def time_message(self, sender: Sender, message: fake_telegram.Message) -> None:
        request_id = message_request_id(message.chat.id, message.id)
        self._timers[request_id] = _Timer(sender, time.monotonic())

    def time_press(self, sender: Sender, press: fake_telegram.Press) -> None:
        request_id = Press(press.user.id, press.id).request_id
        self._timers[request_id] = _Timer(sender, time.monotonic())

    def record(self, sender: Sender, sent_at: float) -> None:
        """Record the wait of a guess that has just been scored."""
        now = time.monotonic()
        self.waits.append(Wait(sender, now, now - sent_at))
        while self.waits[0].scored_at < now - _HISTORY_S:
            self.waits.popleft()

    async def look_for_scores(self) -> None:
        if not self._timers:
            return
        keys = guesses.GuessKeys(jobs=set(), request_ids=set(self._timers), attempts=set())
        async with self._database.reading() as sql:
            scored = await guesses.find_known(sql, keys)
        for request_id, timer in list(self._timers.items()):
            if request_id in scored.request_ids:
                self.record(timer.sender, timer.sent_at)
                del self._timers[request_id]
            elif timer.sent_at < time.monotonic() - _GIVE_UP_S:
                del self._timers[request_id]
