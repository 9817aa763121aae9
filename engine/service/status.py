"""Tells operators the backlog and the share of each room, and why its guesses wait."""

import json
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from engine.game.model import Room
from engine.ids import RoomId
from engine.lanes import GroupStats, Stats
from engine.service.services import Services
from engine.store.rooms import get_rooms

_SCORED: Final = "{codemojex}:scored"
"""How many guesses of each room a worker scored, in pieces of a few seconds."""
_WINDOW_MS: Final = 60_000


async def record_scored_counts(services: Services) -> None:
    """Add the guesses that this process scored since the last call to the counts of all workers."""
    scored = services.metrics.scored_by_room
    if not scored:
        return
    now_ms = services.clock.now_ms()
    piece = json.dumps([services.ids.node, now_ms, scored])
    scored.clear()
    async with services.redis.pipeline(transaction=False) as pipeline:
        pipeline.zadd(_SCORED, {piece: now_ms})
        pipeline.zremrangebyscore(_SCORED, 0, now_ms - _WINDOW_MS)
        pipeline.pexpire(_SCORED, _WINDOW_MS)
        await pipeline.execute()


@dataclass(frozen=True, slots=True)
class Share:
    """A room's part of all guesses of the last minute, and the part that its weight is worth.

    Both are from 0 to 1. ``expected`` counts only rooms with work that are not paused or held.
    """

    actual: float
    expected: float


async def read_shares(services: Services, stats: Stats) -> Mapping[str, Share]:
    since_ms = services.clock.now_ms() - _WINDOW_MS
    pieces: Any = await services.redis.zrangebyscore(_SCORED, since_ms, "+inf")
    scored: Counter[str] = Counter()
    for piece in pieces:
        scored.update(json.loads(piece)[2])
    weights = {}
    for group in stats.deepest:
        if group.waiting or group.in_flight:
            is_served = not (stats.is_paused or group.is_paused or group.is_held)
            weights[group.id] = group.weight if is_served else 0
    # Rooms that are not in ``stats.deepest`` have the weight 1, as nearly all have.
    unlisted = max(0, stats.groups - len(weights))
    all_scored = max(1, scored.total())
    all_weights = max(1, sum(weights.values()) + unlisted)
    shares = {}
    for group in stats.deepest:
        expected = weights.get(group.id, 0) / all_weights
        shares[group.id] = Share(scored[group.id] / all_scored, expected)
    return shares


@dataclass(frozen=True, slots=True)
class RoomStatus:
    """What a room has and gets. ``blocked_by`` says why its guesses are not claimed now."""

    id: RoomId
    title: str
    waiting: int
    in_flight: int
    ceiling: int
    share: Share
    oldest_ms: int
    blocked_by: str | None


async def list_busiest_rooms(services: Services, stats: Stats) -> list[RoomStatus]:
    shares = await read_shares(services, stats)
    async with services.database.reading() as sql:
        rooms = await get_rooms(sql, [RoomId(group.id) for group in stats.deepest])
    statuses = []
    for group in stats.deepest:
        room = rooms.get(RoomId(group.id))
        status = RoomStatus(
            id=RoomId(group.id),
            title=room.title if room else "",
            waiting=group.waiting,
            in_flight=group.in_flight,
            ceiling=group.ceiling,
            share=shares[group.id],
            oldest_ms=group.oldest_ms,
            blocked_by=_find_block(stats, group, room),
        )
        statuses.append(status)
    return statuses


def _find_block(stats: Stats, group: GroupStats, room: Room | None) -> str | None:
    if room is not None and room.is_unreachable:
        return "chat unreachable"
    if stats.is_paused or (room is not None and room.paused_by_operator):
        return "paused by operators"
    if group.is_paused:
        return "paused by chat"
    if group.is_held:
        return "held"
    if group.waiting and group.in_flight >= group.ceiling:
        return "at its ceiling"
    return None
