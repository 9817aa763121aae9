"""Reads the queued guesses of a round, and lets a command wait until they are scored."""

import asyncio
from collections.abc import Iterable
from contextlib import aclosing, suppress
from typing import Final, NamedTuple

from engine import redis_keys
from engine.game.model import Room, Round
from engine.ids import RoomId, RoundId
from engine.lanes import NO_CAP, Job, Record, State
from engine.service.core.context import Services
from engine.service.core.errors import log_redis_error
from engine.service.core.queues.limits import find_ceiling, is_throttled
from engine.service.core.requests import Request
from engine.service.play.payload import GuessPayload, UnreadableGuessError

_WAIT_MS: Final = 400
"""How long after its receipt a command may wait, so that an admin can stop a flood in a second."""
_ENDING_WAIT_MS: Final = 8_000
"""The wait for guesses that end the round. It outlasts the lease of a crashed score worker."""
_RECHECK_S: Final = 0.02
_QUEUED_CODE_S: Final = 3_600


class QueuedGuess(NamedTuple):
    """A guess to score. Its job is a ``Record`` unless a worker has claimed it."""

    job: Job | Record
    guess: GuessPayload

    def wins(self, round_: Round) -> bool:
        """Return whether this is the code of a round."""
        return (self.guess.round_id, self.guess.emoji_ids) == (round_.id, round_.secret)


async def read_queued(services: Services, round_: Round, enough: int = NO_CAP) -> list[QueuedGuess]:
    """Return the guesses that a round has in the queue, in arrival order.

    Newer waiting guesses may be left out once ``enough`` older ones are found.
    """
    room_id = round_.room_id
    inspector = services.guesses.of(room_id).inspector
    # Read the states in the order in which jobs pass through them.
    scheduled = _decode(await inspector.browse(State.SCHEDULED, room_id, NO_CAP), round_)
    waiting: dict[int, QueuedGuess] = {}
    async with aclosing(inspector.browse_by_age(room_id)) as pages:
        async for page in pages:
            waiting |= _decode(page, round_)
            if len(waiting) >= enough:
                break
    in_flight = _decode(await inspector.browse(State.IN_FLIGHT, room_id, NO_CAP), round_)
    queued = scheduled | waiting | in_flight
    return [queued[seq] for seq in sorted(queued)]


def _decode(jobs: Iterable[Record], round_: Round) -> dict[int, QueuedGuess]:
    """Return the readable guesses for a round, by ``Job.seq``."""
    guesses = {}
    for job in jobs:
        with suppress(UnreadableGuessError):
            guess = GuessPayload.decode(job.payload)
            if guess.round_id == round_.id:
                guesses[job.seq] = QueuedGuess(job, guess)
    return guesses


async def wait_for_scoring(services: Services, request: Request, room: Room, round_: Round) -> None:
    """Make a command wait until the guesses that are queued for a round have been scored.

    The wait is brief unless the round is about to end. There is none in a flood or a paused room.
    """
    if request.received_ms is None or room.is_paused:
        return
    if not 0 < await count_queued(services, room.id) <= services.capacity.awaited_guesses:
        return
    clock = services.clock
    queued = await read_queued(services, round_)
    until_ms = request.received_ms + _WAIT_MS
    ceiling = find_ceiling(room.limits, services.guesses.of(room.id).ceiling)
    is_ending = round_.is_closed_at(clock.now_ms()) and not is_throttled(ceiling, len(queued))
    # A code that has waited for an earlier command was enqueued after this one was received.
    win = next((each for each in queued if each.wins(round_)), None)
    won_ms = win.job.enqueued_ms if win else 0
    if is_ending or won_ms:
        until_ms = max(request.received_ms, clock.started_ms, won_ms) + _ENDING_WAIT_MS
    while queued and clock.now_ms() < until_ms:
        if not await _has_jobs_up_to(services, room.id, queued[-1].job.seq):
            return
        await asyncio.sleep(_RECHECK_S)


async def mark_code_queued(services: Services, round_id: RoundId) -> None:
    """Record that a round's code is queued, because a large backlog is too costly to search."""
    with log_redis_error("code_not_marked"):
        await services.redis.set(redis_keys.queued_code(round_id), 1, ex=_QUEUED_CODE_S)


async def has_queued_code(services: Services, round_: Round) -> bool:
    """Return whether an open round has been solved by a guess that is yet to be scored."""
    if not await services.redis.exists(redis_keys.queued_code(round_.id)):
        return False
    return await count_queued(services, round_.room_id) > 0  # an operator may have drained it


async def count_queued(services: Services, room_id: RoomId) -> int:
    """Count the guesses that a room has in the queue, including those being scored."""
    depth = await services.guesses.of(room_id).inspector.depth(room_id)
    return depth.total


async def _has_jobs_up_to(services: Services, room_id: RoomId, last_seq: int) -> bool:
    inspector = services.guesses.of(room_id).inspector
    for state in (State.WAITING, State.IN_FLIGHT, State.WAITING):  # a worker may release them
        oldest_seq = await inspector.find_oldest_us(state, room_id)
        if oldest_seq is not None and oldest_seq <= last_seq:
            return True
    return False
