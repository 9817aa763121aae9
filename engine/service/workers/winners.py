"""Makes sure that the first correct guess wins, although the queues serve players round-robin."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import filterfalse
from typing import Final, NamedTuple

from engine.game.model import Round
from engine.ids import RoomId
from engine.lanes import NO_CAP, Job, Record, State
from engine.service.core import ordering, updates
from engine.service.core.context import Services
from engine.service.core.limits import SCORING_BATCH
from engine.service.play.payload import GuessPayload, UnreadableGuessError
from engine.store.rounds import LockedRound

_MAX_RECHECK_MS: Final = 1_000


class QueuedGuess(NamedTuple):
    """A guess to score. Its job is a ``Record`` if it is scored ahead of its turn."""

    job: Job | Record
    guess: GuessPayload


def find_races(claimed: Iterable[QueuedGuess], rounds: Iterable[LockedRound]) -> list[LockedRound]:
    """Return the rounds in groups that a claimed guess would win."""
    attempts = {(guess.round_id, guess.emoji_ids) for _, guess in claimed}
    return [
        LockedRound(round_, room)
        for round_, room in rounds
        if (round_.id, round_.secret) in attempts and not round_.is_decided and not room.is_private
    ]


async def order_race(
    services: Services, race: LockedRound, claimed: Sequence[QueuedGuess]
) -> list[QueuedGuess]:
    """Return the claimed guesses of a round, plus the queued ones that must be scored before them.

    If those exceed the room's ceiling, only the winner's are included. They keep their jobs, which
    are later skipped as duplicates. If an earlier correct guess may still be on its way, release
    the claimed jobs and return an empty list.
    """
    round_, room = race
    correct = min((each for each in claimed if _is_correct(round_, each)), key=_get_order)
    waited_ms = services.clock.now_ms() - correct.job.seq // 1_000
    group = updates.group_of_chat(room.tg_chat_id)
    # Check the update queue first, because guesses move from there to the guess queue.
    if await ordering.should_wait(
        services, group, correct.job.id, waited_ms=waited_ms, max_wait_ms=ordering.MAX_OUTAGE_MS
    ):
        await _postpone(services, claimed, waited_ms)
        return []
    claimed_ids = {each.job.id for each in claimed}
    queued = [
        each for each in await _read_queued(services, round_) if each.job.id not in claimed_ids
    ]
    first = min([correct, *(each for each in queued if _is_correct(round_, each))], key=_get_order)
    if _is_backing_off(first):  # scoring it here could fail the other guesses too
        await _postpone(services, claimed, waited_ms)
        return []
    earlier = _list_up_to(first, queued)
    if earlier and len(claimed) + len(earlier) > await _read_ceiling(services, room.id):
        earlier = [each for each in earlier if each.job.lane == first.job.lane][-SCORING_BATCH:]
    return sorted([*claimed, *earlier], key=_get_order)


def _get_order(each: QueuedGuess) -> tuple[int, str]:
    """Return the sort key for the order of receipt. The job ID is the stamp of the update."""
    return each.guess.received_ms, each.job.id


def _is_correct(round_: Round, each: QueuedGuess) -> bool:
    return each.guess.emoji_ids == round_.secret


def _is_backing_off(each: QueuedGuess) -> bool:
    job = each.job
    return isinstance(job, Record) and job.failures > 0 and job.state is not State.WAITING


def _list_up_to(last: QueuedGuess, queued: Iterable[QueuedGuess]) -> list[QueuedGuess]:
    earlier = [each for each in queued if _get_order(each) <= _get_order(last)]
    return sorted(filterfalse(_is_backing_off, earlier), key=_get_order)


async def _read_ceiling(services: Services, room_id: RoomId) -> int:
    (stats,) = (await services.guesses.stats(0, [room_id])).deepest
    return min(stats.ceiling, SCORING_BATCH)


async def _read_queued(services: Services, round_: Round) -> list[QueuedGuess]:
    inspector = services.guesses.of(round_.room_id).inspector
    queued = {}
    for state in (State.SCHEDULED, State.WAITING, State.IN_FLIGHT):  # jobs move in this direction
        for job in await inspector.browse(state, round_.room_id, NO_CAP):
            with suppress(UnreadableGuessError):
                queued[job.id] = QueuedGuess(job, GuessPayload.decode(job.payload))
    return [each for each in queued.values() if each.guess.round_id == round_.id]


async def _postpone(services: Services, claimed: Sequence[QueuedGuess], waited_ms: int) -> None:
    """Release the jobs of a room. They are claimed less often the longer they have waited."""
    room_id = claimed[0].job.group
    lanes = services.guesses.of(room_id)
    await lanes.hold(room_id, min(max(waited_ms // 10, ordering.RECHECK_MS), _MAX_RECHECK_MS))
    await lanes.release(job for job, _ in claimed if isinstance(job, Job))
