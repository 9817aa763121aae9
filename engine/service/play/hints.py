"""Helps rooms that are stuck: the board rules out an emoji that isn't in the code."""

import random
from collections import Counter
from collections.abc import Iterable
from typing import Final

import structlog

from engine.game.messages import Hint, OutgoingMessage
from engine.game.model import Round
from engine.ids import RoundId
from engine.service.core.context import Services
from engine.service.core.outbox import create_message
from engine.store.guesses import count_recent_players
from engine.store.rounds import LockedRound, update_round
from engine.store.statements import Connection

_STUCK_GUESSES: Final = 10
_STUCK_PLAYERS: Final = 2
_MAX_HINTS: Final = 2
_HINT_INTERVAL_MS: Final = 120_000

_log = structlog.get_logger(__name__)


async def give_hints(
    services: Services,
    sql: Connection,
    locked: Iterable[LockedRound],
    new_guesses: Counter[RoundId],
) -> list[OutgoingMessage]:
    """Add a hint to each round that is stuck. Returns the messages that show the hints.

    ``locked`` are open rounds as they were before ``new_guesses``, which has no probes.
    """
    now_ms = services.clock.now_ms()
    messages = []
    for round_, room in locked:
        if room.is_private:  # it has a single player
            continue
        stuck_guesses = round_.stuck_guesses + new_guesses[round_.id]
        if stuck_guesses < _STUCK_GUESSES or not _may_get_hint(round_, now_ms):
            continue
        players = await count_recent_players(sql, round_.id, _STUCK_GUESSES)
        if players < _STUCK_PLAYERS:
            continue
        hint = choose_hint(round_, services.rng_for(round_.number))
        codes = " ".join((*round_.hints, hint))
        await update_round(sql, round_.id, hints=codes, hinted_ms=now_ms, stuck_guesses=0)
        _log.info("hint_given", room=room.id, round=round_.id)
        (emoji,) = round_.theme.emoji_of([hint])
        messages.append(create_message(services, room, Hint(emoji)))
    return messages


def _may_get_hint(round_: Round, now_ms: int) -> bool:
    if len(round_.hints) >= _MAX_HINTS or round_.is_time_up(now_ms):
        return False
    return now_ms - round_.hinted_ms >= _HINT_INTERVAL_MS


def choose_hint(round_: Round, rng: random.Random) -> str:
    """Choose an emoji code that is not in the secret.

    The choice must be random: picking the first would reveal that all before it are in the secret.
    """
    known = {*round_.secret, *round_.hints}
    return rng.choice([code for code in round_.keyboard if code not in known])
