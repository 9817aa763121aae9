"""Remembers the biggest flood of each hour, for the console, the CLI and the nightly report.

The rates come from the heartbeats, and each covers ten seconds.
"""

import asyncio
from dataclasses import dataclass
from typing import Final, NamedTuple

from pydantic import TypeAdapter

from engine import redis_keys
from engine.game.days import DAY_MS, HOUR_MS
from engine.game.model import ChatLocation
from engine.ids import RoomId
from engine.lanes import write_even_if_full
from engine.lanes.server import read_keys
from engine.service.core import directory, tasks
from engine.service.core.context import Services
from engine.service.core.raw_updates import Location
from engine.service.core.telemetry.traffic import Traffic, sum_traffic
from engine.service.operators.status import Rates

_CHECK_S: Final = 15
_FLOOD_RATE: Final = 6_000
"""The updates per minute from which a room floods: 50 people who each tap twice per second."""
_FLOOD_DROP_RATE: Final = 1_200
"""The dropped or rejected updates per minute from which a room floods, even at a lower rate."""
_RETENTION_MS: Final = 2 * DAY_MS


@dataclass(frozen=True, slots=True)
class Flood:
    """The traffic of a chat or topic at the Unix time ``at_ms``, and its room as it is now.

    ``room_id`` is None if there is no room. ``tg_chat_id`` is None for a private chat, where it
    would identify the user.
    """

    at_ms: int
    traffic: Rates
    tg_chat_id: int | None
    room_id: RoomId | None = None
    title: str = ""
    thread_id: int = 0
    is_blocked: bool = False


class _Peak(NamedTuple):
    """A ``Flood`` as it is stored."""

    room_id: RoomId | None
    tg_chat_id: int | None
    updates_per_minute: int
    dropped_per_minute: int
    at_ms: int


_PEAK_FORMAT: Final = TypeAdapter(_Peak)


class FloodRecorder:
    """Saves flood peaks in Redis. Several processes may run one, as they read the same rates."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._suspects: set[Location] = set()

    async def run(self, stop: asyncio.Event) -> None:
        """Call ``record_peak`` periodically until ``stop`` is set."""
        await tasks.repeat(self.record_peak, _CHECK_S, stop)

    async def record_peak(self) -> None:
        """Save the current flood, if it is the biggest of this hour.

        A location must exceed a flood rate in two consecutive calls, because a crowd that guesses
        together, or a backlog after downtime, causes a short burst.
        """
        services = self._services
        traffic = sum_traffic((await services.heartbeat.read_processes()).traffic)
        suspects = {each for each in traffic.updates if _exceeds_flood_rate(traffic, each)}
        flooding = suspects & self._suspects
        self._suspects = suspects
        if not flooding:
            return
        busiest = max(flooding, key=lambda location: traffic.updates[location])
        peak = await _measure_peak(services, traffic, busiest)
        key = redis_keys.flood_peak(peak.at_ms // HOUR_MS)
        saved = await _read_peaks(services, [key])
        if all(each.updates_per_minute < peak.updates_per_minute for each in saved):
            value = _PEAK_FORMAT.dump_json(peak).decode()
            await write_even_if_full(services.redis, "SET", key, value, "PX", _RETENTION_MS)


async def read_biggest(services: Services, since_ms: int) -> Flood | None:
    """Return the biggest flood since a Unix time of up to two days ago, or None without one."""
    hours = range(since_ms // HOUR_MS, services.clock.calendar_ms() // HOUR_MS + 1)
    keys = [redis_keys.OLD_FLOOD_PEAK, *map(redis_keys.flood_peak, hours)]
    peaks = [peak for peak in await _read_peaks(services, keys) if peak.at_ms >= since_ms]
    if not peaks:
        return None
    biggest = max(peaks, key=lambda peak: (peak.updates_per_minute, peak.at_ms))
    return await _identify(services, biggest)


async def measure(services: Services, traffic: Traffic, location: Location) -> Flood:
    """Return the current traffic of a location, whatever its rate."""
    return await _identify(services, await _measure_peak(services, traffic, location))


def _exceeds_flood_rate(traffic: Traffic, location: Location) -> bool:
    return traffic.updates[location] >= _FLOOD_RATE or traffic.dropped[location] >= _FLOOD_DROP_RATE


async def _measure_peak(services: Services, traffic: Traffic, location: Location) -> _Peak:
    tg_chat_id, thread_id = location
    room = await directory.read_room_at(services, ChatLocation(tg_chat_id, thread_id))
    return _Peak(
        room_id=room.id if room else None,
        tg_chat_id=tg_chat_id if tg_chat_id < 0 else None,
        updates_per_minute=traffic.updates[location],
        dropped_per_minute=traffic.dropped[location],
        at_ms=services.clock.calendar_ms(),
    )


async def _read_peaks(services: Services, keys: list[str]) -> list[_Peak]:
    values = await read_keys(services.redis, keys)
    return [_PEAK_FORMAT.validate_json(value) for value in values.values() if value is not None]


async def _identify(services: Services, peak: _Peak) -> Flood:
    rates = Rates(peak.updates_per_minute, peak.dropped_per_minute)
    rooms = await directory.read_rooms(services, [peak.room_id] if peak.room_id else [])
    if not rooms:
        return Flood(peak.at_ms, rates, peak.tg_chat_id)
    (room,) = rooms.values()
    tg_chat_id = None if room.is_private else room.tg_chat_id
    return Flood(
        peak.at_ms, rates, tg_chat_id, room.id, room.title, room.thread_id, room.is_blocked
    )
