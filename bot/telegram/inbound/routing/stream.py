"""Follows the position of polling in Telegram's stream of updates, and the time at that position.

The *stream time* is the date of the last stored message, or the current time after a poll that
wasn't full. No update that is still to come was sent earlier. Stream processors call it event time.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from bot.telegram.client.api import Json
from bot.telegram.inbound.routing.lost_presses import Losses, LostPresses
from engine import redis_keys
from engine.lanes import write_even_if_full
from engine.service.core.context import Services
from engine.service.core.queues.update_metadata import UpdateMetadata

PRESS_LIFETIME_MS: Final = 150_000
"""Telegram discards a button press after this long."""
_MIN_DELAY_MS: Final = 2_000
"""Telegram's dates are whole seconds, so up to this delay the receive time is more precise."""


class Poll(NamedTuple):
    """The response to ``getUpdates``, including the updates that are shed or blocked."""

    updates: Sequence[Json]
    is_full: bool = True
    asked_ms: int = 0
    answered_ms: int = 0


class Position(NamedTuple):
    """The IDs of the last stored poll, which Telegram may redeliver, and the stream time after it.

    Redis stores these numbers in this order. A stored value may have only the first number.
    """

    last_id: int = 0
    first_id: int = 0
    time_ms: int = 0

    def includes(self, update: Json) -> bool:
        """Return whether the poll had this update. A lower ID may mean that IDs have restarted."""
        return 0 < self.first_id <= update.get("update_id", 0) <= self.last_id


class Reading(NamedTuple):
    """The updates of a poll that must be stored, and the state after storing them."""

    updates: list[Json]
    position: Position
    losses: Losses
    is_caught_up: bool


class Stream:
    """Leaves out redelivered updates, and dates presses.

    The position is saved in Redis, so that another process can take over polling.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self.lost_presses: Final = LostPresses(services)
        self.position = Position()
        self.is_caught_up = False

    async def read(self, poll: Poll, kept: Sequence[Json]) -> Reading:
        """Prepare ``kept``, the sanitized updates of a poll. Call ``advance`` after storing them.

        Raises:
            REDIS_ERRORS: If Redis is unavailable.
        """
        polled = poll.updates
        if self.is_caught_up:  # nothing was sent while Telegram kept this poll waiting
            waited_ms = poll.answered_ms - poll.asked_ms
            self.position = self.position._replace(time_ms=self.position.time_ms + waited_ms)
            self.is_caught_up = False
        if polled and polled[0]["update_id"] != self.position.last_id + 1:
            await self.load()  # another process may have received the updates in between
        position = self.position
        new = [each for each in polled if not position.includes(each)]
        kept = [each for each in kept if not position.includes(each)]
        losses = self.lost_presses.mark(new, kept, position.last_id)
        time_ms = self._date_presses(new, kept)
        if new:
            position = Position(polled[-1]["update_id"], polled[0]["update_id"])
        if not poll.is_full:
            time_ms = poll.answered_ms
        return Reading(kept, position._replace(time_ms=time_ms), losses, not poll.is_full)

    def _date_presses(self, polled: Sequence[Json], kept: Sequence[Json]) -> int:
        """Give each kept press the stream time at its position. Return the time after the poll."""
        clock = self._services.clock
        now_ms = clock.now_ms()
        presses = {each["update_id"]: each.get("callback_query") for each in kept}
        time_ms = self.position.time_ms
        for update in polled:
            match update:
                case {"callback_query": _}:
                    time_ms = max(time_ms, now_ms - PRESS_LIFETIME_MS)
                    if press := presses.get(update["update_id"]):
                        mark_if_late(press, time_ms, now_ms)
                case {"message": {"date": int(date_s)}} | {"chat_member": {"date": int(date_s)}}:
                    time_ms = max(time_ms, clock.from_calendar(date_s * 1_000))
        return min(time_ms, now_ms)

    def advance(self, reading: Reading) -> None:
        """Move past a stored poll. Doesn't block."""
        has_moved = reading.position.last_id != self.position.last_id
        self.position = reading.position
        self.is_caught_up = reading.is_caught_up
        self.lost_presses.add(reading.losses)
        if has_moved:
            self.save()

    def save(self) -> None:
        """Write the position to Redis in the background."""
        self._services.background.spawn(self._save_position(" ".join(map(str, self.position))))

    async def _save_position(self, numbers: str) -> None:
        await write_even_if_full(self._services.redis, "SET", redis_keys.LAST_UPDATE, numbers)

    async def load(self) -> None:
        """Adopt the position and the last loss in Redis, if they are newer."""
        saved, loss = await self._services.redis.mget(redis_keys.LAST_UPDATE, redis_keys.LAST_LOSS)
        numbers = _parse_numbers(saved)[: len(Position._fields)]
        self.position = max(self.position, Position(*numbers))
        self.lost_presses.load(max(_parse_numbers(loss), default=0))


def mark_if_late(content: Json, sent_ms: int, received_ms: int) -> None:
    """Add the send time to a message or press, unless it has arrived promptly."""
    if sent_ms < received_ms - _MIN_DELAY_MS:
        UpdateMetadata(sent_ms=sent_ms).add_to(content)


def _parse_numbers(saved: bytes | str | None) -> list[int]:
    """Ignore a missing or damaged value, which must not stop polling."""
    return [int(word) for word in (saved or b"").split() if word.isdigit()]
