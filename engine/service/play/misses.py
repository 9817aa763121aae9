"""Counts the wrong guesses of a winner, which can cost the stars.

A full room refuses wrong guesses but accepts a correct guess, so a refusal reveals that a guess is
wrong. Refused guesses therefore count too. A repeated guess counts only once, because the bot tells
the player to send a refused guess again.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, Final

from engine import redis_keys
from engine.game.model import Account
from engine.game.rules import MISS_LIMIT
from engine.ids import RoomId
from engine.lanes.server import read_script
from engine.service.core.context import Services
from engine.service.core.work import UnitOfWork
from engine.service.play.validation import ValidGuess
from engine.store import bans, guesses, players

_TTL_S: Final = 3_600
_RECORD_REFUSED: Final = read_script("engine.service", "record_refused")
"""Read on import, because an upgrade may replace the file of a running process."""


async def record_refused(services: Services, refused: Iterable[ValidGuess]) -> None:
    """Remember the first ``MISS_LIMIT`` distinct wrong guesses of each player that didn't fit."""
    by_round = defaultdict(list)
    for guess in refused:
        if not guess.may_decide:
            by_round[guess.round.id].append(guess)
    await asyncio.gather(*(_record_in_round(services, each) for each in by_round.values()))


async def _record_in_round(services: Services, refused: Sequence[ValidGuess]) -> None:
    keys = []
    values: list[int | str] = [MISS_LIMIT, _TTL_S, refused[0].round.id]
    for guess in refused:
        keys.append(_build_key(guess.room.id, guess.account))
        values += [guess.request.received_ms or services.clock.now_ms(), " ".join(guess.emoji_ids)]
    await services.redis.register_script(_RECORD_REFUSED)(keys, values)


async def count_misses(
    work: UnitOfWork, room_id: RoomId, code: guesses.GuessRecord, received_ms: int
) -> int:
    """Count a player's wrong guesses up to the stored code, which arrived at ``received_ms``."""
    scored_count = await guesses.count_guesses_before(work.sql, code)
    account = await players.find_account(work.sql, code.player_id)
    if account is None:
        return scored_count
    key = _build_key(room_id, account)
    members: Any = await work.services.redis.zrangebyscore(key, 0, received_ms)
    entries = [member.decode().split() for member in members]
    refused = {tuple(emoji_ids) for round_id, *emoji_ids in entries if round_id == code.round_id}
    if not refused:
        return scored_count
    scored = await guesses.list_best(work.sql, code.round_id, MISS_LIMIT, code.player_id)
    return scored_count + len(refused - {each.emoji_ids for each in scored})


def _build_key(room_id: RoomId, account: Account) -> str:
    return redis_keys.refused_guesses(room_id, bans.hash_account(account.tg_user_id))
