"""Tells the operator which room sends the most updates, and how to limit it.

The rates come from the heartbeats that the alert checks read anyway, and each covers ten seconds.
"""

from typing import Final, NamedTuple

from pydantic import TypeAdapter

from bot.texts.names import prevent_links
from bot.texts.operators import format_time, format_title, format_topic
from engine import redis_keys
from engine.game.days import DAY_MS
from engine.game.model import ChatLocation, Room
from engine.ids import RoomId
from engine.lanes import write_even_if_full
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.raw_updates import Location
from engine.service.core.telemetry.traffic import Traffic

_FLOOD_RATE: Final = 6_000
"""The updates per minute from which a room floods: 50 people who each tap twice per second."""
_FLOOD_DROP_RATE: Final = 1_200
"""The dropped or rejected updates per minute from which a room floods, even at a lower rate."""
_LIMITS: Final = "--ceiling 2 --cap 500 --player-cap 10"
"""The limits that docs/runbook.md recommends."""


class _Peak(NamedTuple):
    """The traffic of a location at one time.

    ``room_id`` is None if the location has no room. ``tg_chat_id`` is None for a private chat,
    where it would identify the user.
    """

    room_id: RoomId | None
    tg_chat_id: int | None
    updates_per_minute: int
    dropped_per_minute: int
    at_ms: int


_PEAK_FORMAT: Final = TypeAdapter(_Peak)


class FloodLog:
    """Keeps the highest peak of any flood in Redis, until the nightly report has named it."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._suspects: set[Location] = set()

    async def record(self, traffic: Traffic) -> None:
        """Save a new peak. Call this with every alert check.

        A location must exceed a flood rate in two consecutive checks, because a crowd that guesses
        together, or a backlog after downtime, causes a short burst.
        """
        suspects = {each for each in traffic.updates if _exceeds_flood_rate(traffic, each)}
        flooding = suspects & self._suspects
        self._suspects = suspects
        if not flooding:
            return
        busiest = max(flooding, key=lambda location: traffic.updates[location])
        saved = await self._read()
        if saved is not None and saved.updates_per_minute >= traffic.updates[busiest]:
            return
        value = _PEAK_FORMAT.dump_json(await _measure(self._services, traffic, busiest)).decode()
        key = redis_keys.FLOOD_PEAK
        await write_even_if_full(self._services.redis, "SET", key, value, "PX", 2 * DAY_MS)

    async def describe(self) -> str:
        """Describe the saved peak, or return an empty string if there was no flood."""
        peak = await self._read()
        if peak is None:
            return ""
        room = await _read_room(self._services, peak)
        lines = [
            f"Biggest flood: {_name(peak, room)}.",
            f"It sent {_format_rates(peak)} at {format_time(peak.at_ms)}.",
            *_advise(peak, room),
        ]
        return "\n".join(lines)

    async def clear(self) -> None:
        """Delete the saved peak."""
        await self._services.redis.delete(redis_keys.FLOOD_PEAK)

    async def _read(self) -> _Peak | None:
        value = await self._services.redis.get(redis_keys.FLOOD_PEAK)
        return None if value is None else _PEAK_FORMAT.validate_json(value)


async def describe_busiest(services: Services, traffic: Traffic) -> str:
    """Describe the busiest room while polling is behind, or return "" if there is no traffic."""
    if not traffic.updates.total():
        return ""
    ((busiest, rate),) = traffic.updates.most_common(1)
    peak = await _measure(services, traffic, busiest)
    room = await _read_room(services, peak)
    share = rate / traffic.updates.total()
    lines = [
        f"Busiest room: {_name(peak, room)}.",
        f"It sends {_format_rates(peak)}, which is {share:.0%} of all updates.",
    ]
    if share <= 1 / 2:  # a limit would punish a room without helping the others
        return "\n".join(lines)
    lines += _advise(peak, room)
    if room and not room.is_private and not room.is_blocked:
        lines += ["If polling stays behind, block the group:", f"codemojex block {room.tg_chat_id}"]
    return "\n".join(lines)


def _exceeds_flood_rate(traffic: Traffic, location: Location) -> bool:
    return traffic.updates[location] >= _FLOOD_RATE or traffic.dropped[location] >= _FLOOD_DROP_RATE


async def _measure(services: Services, traffic: Traffic, location: Location) -> _Peak:
    tg_chat_id, thread_id = location
    room = await directory.read_room_at(services, ChatLocation(tg_chat_id, thread_id))
    return _Peak(
        room_id=room.id if room else None,
        tg_chat_id=tg_chat_id if tg_chat_id < 0 else None,
        updates_per_minute=traffic.updates[location],
        dropped_per_minute=traffic.dropped[location],
        at_ms=services.clock.calendar_ms(),
    )


async def _read_room(services: Services, peak: _Peak) -> Room | None:
    if peak.room_id is None:
        return None
    rooms = await directory.read_rooms(services, [peak.room_id])
    return rooms.get(peak.room_id)


def _name(peak: _Peak, room: Room | None) -> str:
    if room is None and peak.tg_chat_id is not None:
        return f"chat {peak.tg_chat_id}, outside any room"
    if room is None:
        return "a private chat"
    if room.is_private:
        return f"a private chat, {room.id}"
    title = prevent_links(format_title(room.title))
    return f"“\u2068{title}\u2069”{format_topic(room.thread_id)}, {room.id}"


def _format_rates(peak: _Peak) -> str:
    return f"{peak.updates_per_minute:,} updates/min ({peak.dropped_per_minute:,} dropped)"


def _advise(peak: _Peak, room: Room | None) -> list[str]:
    """List the lines of advice. A command has its own line, so that it is easy to copy."""
    if room is None and peak.tg_chat_id is not None:
        return ["To block the whole group:", f"codemojex block {peak.tg_chat_id}"]
    if room is None:
        return []
    if room.is_blocked:
        return ["The group is blocked."]
    return ["To limit it:", f"codemojex set {room.id} {_LIMITS}"]
