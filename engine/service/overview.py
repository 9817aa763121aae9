"""The figures of the whole service and its busiest rooms, as operators see them."""

from dataclasses import dataclass, replace

from engine.lanes import Stats
from engine.service.services import Services, count_processes
from engine.service.status import RoomStatus, list_busiest_rooms, read_scored_counts
from engine.store.search import RoomFilter, count_rooms, filter_rooms, search_rooms


@dataclass(frozen=True, slots=True)
class Overview:
    """``scored`` counts the guesses of the last minute, ``matches`` all rooms of the filter."""

    bots: int
    workers: int
    guesses: Stats
    messages: Stats
    scored: int
    matches: int
    rooms: list[RoomStatus]


async def read_overview(services: Services, room_filter: RoomFilter, limit: int) -> Overview:
    """List up to ``limit`` matching rooms: the busiest, then paused and new rooms."""
    scored = await read_scored_counts(services)
    candidates = scored.list_latest_rooms(limit)
    async with services.database.reading() as sql:
        matches = await count_rooms(sql, room_filter)
        candidates += await search_rooms(sql, replace(room_filter, kind="paused"), limit)
        candidates += await search_rooms(sql, room_filter, limit)
    guesses = await services.guesses.stats(limit, candidates)
    statuses = await list_busiest_rooms(services, guesses, scored)
    async with services.database.reading() as sql:
        matching = await filter_rooms(sql, room_filter, [room.id for room in statuses])
    rooms = [room for room in statuses if room.id in matching]
    rooms.sort(key=_rank, reverse=True)
    processes = await count_processes(services.redis)
    return Overview(
        bots=processes["bot"],
        workers=processes["worker"],
        guesses=guesses,
        messages=await services.messages.stats(0),
        scored=scored.count_all(),
        matches=matches,
        rooms=rooms[:limit],
    )


def _rank(room: RoomStatus) -> tuple[int, float, bool, str]:
    return room.waiting, room.share.actual, room.blocked_by is not None, room.id
