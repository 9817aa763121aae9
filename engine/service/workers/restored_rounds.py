"""Ends the rounds that were open in the backup of a running bot.

The chats have played on since, so they may have seen a winner and the code. Announcing another end,
or accepting that code again, would contradict them.
"""

from itertools import batched

from engine.game.model import Round
from engine.service.core.context import Services
from engine.service.core.work import unit_of_work
from engine.service.play.backlog import read_queued
from engine.service.workers.scoring import score_unclaimed
from engine.store import rounds


async def end_open_rounds(services: Services) -> int:
    """Score the queued guesses of each open round, and end it. Return the number of rounds.

    No worker may be running. The caller discards the replies. Daily puzzles stay open.
    """
    async with services.database.reading() as sql:
        open_rounds = await rounds.list_open_regular(sql)
    for round_ in open_rounds:
        async with services.contain_failure("guesses_not_scored", room_id=round_.room_id):
            await _score_queued(services, round_)
        async with unit_of_work(services) as work:
            locked = (await rounds.lock(work.sql, [round_.id]))[round_.id]
            if locked.round.ended_ms is None:
                await rounds.close(work.sql, round_.id, work.now_ms, winner_id=None)
            if locked.room.is_paused:  # whether the queue is paused depends on the open round
                work.room_ids_to_sync.add(round_.room_id)
    return len(open_rounds)


async def _score_queued(services: Services, round_: Round) -> None:
    queued = await read_queued(services, round_)
    for batch in batched(queued, services.capacity.race_batch, strict=False):
        await score_unclaimed(services, batch)
        await services.guesses.of(round_.room_id).drain_by_id(job.id for job, _ in batch)
