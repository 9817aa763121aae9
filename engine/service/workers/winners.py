"""Makes sure that the first correct guess wins, although the queue serves players round-robin.

Once a worker has claimed a correct guess, its round is scored in arrival order. An earlier copy of
the code therefore wins instead, and every guess that arrived before the win counts.
"""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from engine.game.model import Round
from engine.lanes import Job, Record, State
from engine.service.core.context import Services
from engine.service.play.backlog import QueuedGuess, read_queued
from engine.store.rounds import LockedRound

_HOLD_MS: Final = 100
"""How long a room rests while the first correct guess is waiting to be retried."""


class RacePlan(NamedTuple):
    """A round that a claimed guess would win, its claimed guesses, and those to score, in order."""

    round: Round
    claimed: list[QueuedGuess]
    to_score: list[QueuedGuess]


def find_races(claimed: Iterable[QueuedGuess], rounds: Iterable[LockedRound]) -> list[Round]:
    """Return the rounds in groups that a claimed guess would win."""
    attempts = {(guess.round_id, guess.emoji_ids) for _, guess in claimed}
    return [
        round_
        for round_, room in rounds
        if (round_.id, round_.secret) in attempts and not round_.is_decided and not room.is_private
    ]


async def plan_races(
    services: Services, races: Sequence[Round], claimed: Sequence[QueuedGuess]
) -> list[RacePlan]:
    """Choose the guesses to score next in each race. Pass the plans to ``settle_races`` then.

    These are the claimed guesses and all that arrived before the first correct one, or only the
    oldest if there are many.
    """

    async def plan(round_: Round) -> RacePlan:
        in_round = [each for each in claimed if each.guess.round_id == round_.id]
        ordered = await _order_race(services, round_, in_round)
        return RacePlan(round_, in_round, ordered[: services.capacity.race_batch // len(races)])

    return await asyncio.gather(*map(plan, races))


async def _order_race(
    services: Services, round_: Round, claimed: Sequence[QueuedGuess]
) -> list[QueuedGuess]:
    claimed_ids = {each.job.id for each in claimed}
    queued = await read_queued(services, round_, enough=services.capacity.race_batch)
    others = [each for each in queued if each.job.id not in claimed_ids]
    first = min((each for each in [*claimed, *others] if each.wins(round_)), key=_get_seq)
    if _is_backing_off(first):  # scoring it here could fail the other guesses too
        await services.guesses.of(round_.room_id).hold(round_.room_id, _HOLD_MS)
        return []
    earlier = [each for each in others if each.job.seq <= first.job.seq]
    ready = [each for each in earlier if not _is_backing_off(each)]
    return sorted([*claimed, *ready], key=_get_seq)


async def settle_races(services: Services, plans: Iterable[RacePlan]) -> None:
    """Delete the jobs that were scored ahead of their turn, and release the unscored ones."""
    await asyncio.gather(*(_settle_race(services, plan) for plan in plans))


async def _settle_race(services: Services, plan: RacePlan) -> None:
    round_, claimed, scored = plan
    lanes = services.guesses.of(round_.room_id)
    scored_ids = {job.id for job, _ in scored}
    await lanes.drain_by_id(job.id for job, _ in scored if isinstance(job, Record))
    unscored = [job for job, _ in claimed if job.id not in scored_ids]
    await lanes.release(job for job in unscored if isinstance(job, Job))


def _get_seq(each: QueuedGuess) -> int:
    return each.job.seq


def _is_backing_off(each: QueuedGuess) -> bool:
    job = each.job
    return isinstance(job, Record) and job.failures > 0 and job.state is not State.WAITING
