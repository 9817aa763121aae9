"""Finds the queued guesses of *newcomers*, the users who haven't been saved as players yet.

Intake never writes to the database, so a player gets an ID only when a score worker meets their
first guess. Until then, their guesses share a lane that is derived from the Telegram user ID.
"""

from collections.abc import Iterable

from engine import ids
from engine.ids import PlayerId, RoomId
from engine.lanes import NO_CAP, Record, State
from engine.service.core.context import Services


def lane_of(tg_user_id: int) -> PlayerId:
    """Return the lane for the guesses of a newcomer."""
    return PlayerId(ids.from_name(ids.PLAYER, str(tg_user_id)))


async def has_guessed_in(services: Services, tg_user_id: int, room_ids: Iterable[RoomId]) -> bool:
    """Return whether a newcomer has a queued guess in one of the rooms."""
    lane = lane_of(tg_user_id)
    for room_id in room_ids:
        inspector = services.guesses.of(room_id).inspector
        if await inspector.count_lane(lane, [room_id]):
            return True
        for state in (State.IN_FLIGHT, State.SCHEDULED):
            if any(job.lane == lane for job in await inspector.browse(state, room_id, NO_CAP)):
                return True
    return False


async def list_guesses(services: Services, tg_user_id: int) -> list[Record]:
    """List the waiting, failed and dead-lettered guesses of a newcomer, in all rooms."""
    lane = lane_of(tg_user_id)
    jobs = []
    for lanes in services.guesses.queues:
        inspector = lanes.inspector
        for state in (State.DEAD, State.SCHEDULED):
            jobs += await inspector.browse(state, count=NO_CAP)
        for room_id in await inspector.count_lane(lane, await inspector.count_waiting_by_group()):
            jobs += await inspector.browse(State.WAITING, room_id, NO_CAP)
    return [job for job in jobs if job.lane == lane]


async def move_guesses(
    services: Services, tg_user_id: int, player_id: PlayerId, until_ms: int
) -> None:
    """Move a newcomer's waiting guesses to the lane of a player, and delete the failed ones.

    Guesses that were enqueued after ``until_ms`` stay.
    """
    for job in await list_guesses(services, tg_user_id):
        lanes = services.guesses.of(job.group)
        is_earlier = job.enqueued_ms <= until_ms
        if is_earlier and not await lanes.reassign(job.id, job.group, player_id):
            await lanes.drain_by_id([job.id])
