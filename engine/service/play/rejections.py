"""Decides whether to tell a player that their guess was rejected."""

from dataclasses import replace
from typing import Final

from engine import redis_keys
from engine.game.messages import Reason, RejectedError, Rejection
from engine.game.request_id import RequestId, is_typed
from engine.ids import RoomId, RoundId
from engine.service.admin import access
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.requests import Outcome, Request
from engine.service.play.nights.views import explain_missing_round
from engine.service.play.payload import dedup_key_of
from engine.store import guesses

_ANONYMOUS_SILENCE_MS: Final = 3_600_000


async def explain_rejection(services: Services, request: Request) -> Outcome:
    """Handle a text message that isn't a command. It is ignored unless it has a ``rejection``.

    Raises:
        RejectedError: If the sender must be told why the guess didn't count.
    """
    if request.rejection is None:
        return Outcome.IGNORED
    return await reject_unless_known(services, request, request.rejection)


async def reject_unless_known(
    services: Services, request: Request, rejection: Rejection
) -> Outcome:
    """Reject a guess, unless it is a redelivery of one that was accepted.

    Raises:
        RejectedError: If the sender must be told why the guess didn't count.
    """
    room = await directory.read_room_at(services, request.location)
    if room is None:  # settings and bans are only loaded for existing rooms
        await access.check_access(services, request)
    elif await is_known(services, room.id, request.request_id):
        return Outcome.REPEATED
    elif rejection.reason is Reason.ANONYMOUS and rejection.round_id is not None:
        if not await _try_to_warn_anonymous(services, room.id, rejection.round_id):
            return Outcome.REJECTED
        rejection = replace(rejection, round_id=None)  # the warning outlasts the round
    elif rejection.reason is Reason.NO_ROUND and is_typed(request.request_id):
        rejection = await explain_missing_round(services, room)
    raise RejectedError.of(rejection)


async def is_known(services: Services, room_id: RoomId, request_id: RequestId) -> bool:
    """Return whether a request has already been enqueued or scored."""
    inspector = services.guesses.of(room_id).inspector
    if await inspector.has_dedup_key(room_id, dedup_key_of(request_id)):
        return True
    async with services.database.reading() as sql:
        return await guesses.find(sql, request_id) is not None


async def _try_to_warn_anonymous(services: Services, room_id: RoomId, round_id: RoundId) -> bool:
    """Return whether to tell an anonymous sender that they can't guess: once per hour and round."""
    key = redis_keys.anonymous_notice(room_id)
    if await services.redis.get(key) == round_id.encode():
        return False
    await services.redis.set(key, round_id, px=_ANONYMOUS_SILENCE_MS)
    return True
