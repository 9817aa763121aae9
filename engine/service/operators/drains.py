"""Previews and deletes the queued guesses and updates of rooms, for the CLI and the console.

The preview and the deletion select their jobs with the same function and the same ``Cutoff``, so
nothing that arrives after the confirmation was shown is deleted.
"""

import sys
from collections.abc import AsyncIterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from engine.game.model import Room
from engine.game.operations import Action, ActionType, Operator
from engine.ids import PlayerId, RoomId
from engine.lanes import Lanes, Record
from engine.service.core.context import Services
from engine.service.core.queues import updates
from engine.service.core.work import unit_of_work
from engine.service.operators.actions import record
from engine.service.operators.cutoff import Cutoff
from engine.service.operators.status import list_queued_guesses


class Drain(NamedTuple):
    """What to delete: the jobs that were queued in ``rooms`` at ``cutoff``.

    With a ``player_id``, that is only the player's guesses. Otherwise it includes the updates from
    each room's topic, except membership changes and admin commands.
    """

    rooms: Sequence[Room]
    player_id: PlayerId | None
    cutoff: Cutoff


class JobCounts(NamedTuple):
    """The numbers of guesses and updates that a drain deletes."""

    guesses: int
    updates: int


class _Selection(NamedTuple):
    """The jobs to delete from one queue, and the number of later ones that stay."""

    lanes: Lanes
    job_ids: list[str]
    later_count: int


class _RoomJobs(NamedTuple):
    room_id: RoomId
    guesses: _Selection
    updates: _Selection


async def preview(services: Services, drain: Drain) -> dict[RoomId, JobCounts]:
    """Count the jobs that ``delete`` would delete from each room."""
    return {
        jobs.room_id: JobCounts(len(jobs.guesses.job_ids), len(jobs.updates.job_ids))
        async for jobs in _select_jobs(services, drain)
    }


async def delete(services: Services, operator: Operator, drain: Drain) -> JobCounts:
    """Delete the jobs that workers haven't claimed yet, and return how many there were."""
    guess_count = 0
    update_count = 0
    async for jobs in _select_jobs(services, drain):
        async with unit_of_work(services) as work:
            await record(work, operator, _describe(drain, jobs.room_id, "updates", jobs.updates))
            await record(work, operator, _describe(drain, jobs.room_id, "waiting", jobs.guesses))
        # Updates go first, because they can produce more guesses.
        update_count += await jobs.updates.lanes.drain_by_id(jobs.updates.job_ids)
        guess_count += await jobs.guesses.lanes.drain_by_id(jobs.guesses.job_ids)
    return JobCounts(guess_count, update_count)


def _describe(drain: Drain, room_id: RoomId, label: str, selection: _Selection) -> Action:
    before = {label: len(selection.job_ids) + selection.later_count}
    after = {label: selection.later_count}
    return Action(room_id, before, after, ActionType.DRAIN, drain.player_id)


async def _select_jobs(services: Services, drain: Drain) -> AsyncIterator[_RoomJobs]:
    """Yield the jobs of each room. The updates of a forum are read once for all its topics."""

    def select(lanes: Lanes, jobs: Sequence[Record]) -> _Selection:
        job_ids = [job.id for job in jobs if drain.cutoff.includes(services, lanes, job)]
        return _Selection(lanes, job_ids, later_count=len(jobs) - len(job_ids))

    chat_of = attrgetter("tg_chat_id")
    for tg_chat_id, rooms in groupby(sorted(drain.rooms, key=chat_of), chat_of):
        update_queue = services.updates.of(updates.group_of_chat(tg_chat_id))
        queued = []
        if drain.player_id is None:
            queued = await updates.list_drainable_updates(services, tg_chat_id)
        updates_by_topic = updates.group_by_topic(queued)
        for room in rooms:
            guess_queue = services.guesses.of(room.id)
            all_guesses = await list_queued_guesses(services, room.id, sys.maxsize)
            guesses = [job for job in all_guesses if drain.player_id in {None, job.lane}]
            own_updates = select(update_queue, updates_by_topic[room.thread_id])
            yield _RoomJobs(room.id, select(guess_queue, guesses), own_updates)
