"""Lets a correct guess from the Mini App wait behind the earlier commands and guesses of its chat.

Only a wrong guess may overtake a command. The update worker submits the guess in its turn. If it is
rejected then, the rejection is saved, so that a repeated request isn't judged again.
"""

from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Final, NamedTuple, Self

from pydantic import TypeAdapter
from pydantic_core import to_json

from engine import ids, redis_keys
from engine.game.days import DAY_MS
from engine.game.messages import Reason, Rejection
from engine.game.model import Account, ChatLocation
from engine.game.request_id import RequestId
from engine.ids import RoundId
from engine.lanes import NO_CAP, Submission, write_even_if_full
from engine.service.core.context import Services
from engine.service.core.queues import updates
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.raw_updates import MINIAPP_GUESS
from engine.service.core.requests import Outcome, Request
from engine.service.core.work import publish_changes
from engine.service.play.payload import dedup_key_of
from engine.service.play.validation import ValidGuess

_FIRST_UPDATE_ID: Final = 2**32
"""Telegram's own update IDs are lower."""
_REJECTION_FORMAT: Final = TypeAdapter(Rejection)


class MiniAppGuess(NamedTuple):
    """A guess that waits in the update queue, as an update of its own kind."""

    request: Request
    round_id: RoundId
    emoji_ids: tuple[str, ...]

    @classmethod
    def decode(cls, content: Mapping[str, Any]) -> Self:
        """Read the content of an update that ``try_to_wait`` has queued."""
        request = Request(
            ChatLocation(*content["location"]),
            Account(content["from"]["id"], content["from"]["name"]),
            content["request_id"],
            content["language"],
            received_ms=UpdateMetadata.read(content).received_ms,
        )
        return cls(request, content["round_id"], tuple(content["emoji_ids"]))


async def try_to_wait(services: Services, guess: ValidGuess) -> Outcome | Rejection | None:
    """Queue a correct guess in the urgent group of its chat. Return None if it needn't wait.

    If the same request has waited before and was rejected, return that rejection.
    """
    request = guess.request
    tg_chat_id = request.location.tg_chat_id
    if not guess.may_decide or request.location.is_private:
        return None
    # Count first, because a guess leaves the queue only after its rejection is saved.
    must_wait = await updates.count_ordered_updates(services, tg_chat_id)
    if rejection := await read_rejection(services, request.request_id):
        return rejection
    if not must_wait:
        return None
    content = {
        "location": request.location,
        "from": {"id": guess.account.tg_user_id, "name": guess.account.name},
        "request_id": request.request_id,
        "language": request.language,
        "round_id": guess.round.id,
        "emoji_ids": guess.emoji_ids,
    }
    UpdateMetadata(received_ms=services.clock.now_ms()).add_to(content)
    # A repeated request gets the same job ID.
    update_id = _FIRST_UPDATE_ID + int.from_bytes(sha256(request.request_id.encode()).digest()[:6])
    job = Submission(
        group=updates.urgent_group_of_chat(tg_chat_id),
        lane=updates.SHARED_LANE,
        job_id=ids.brand(ids.UPDATE, update_id),
        payload=to_json({"update_id": update_id, MINIAPP_GUESS: content}),
        ignores_cap=True,
    )
    await services.updates.enqueue_many([job], lane_cap=NO_CAP)
    return Outcome.ACCEPTED


async def reject(services: Services, request_id: RequestId, rejection: Rejection) -> None:
    """Save the rejection of a guess that has waited, and wake the requests for its score."""
    if rejection.says_paused:  # a repeated request gets this only after the pause
        rejection = Rejection(Reason.WAS_PAUSED, is_guess=True)
    key = redis_keys.miniapp_rejection(dedup_key_of(request_id))
    value = _REJECTION_FORMAT.dump_json(rejection, exclude_defaults=True).decode()
    await write_even_if_full(services.redis, "SET", key, value, "PX", DAY_MS)
    await publish_changes(services, room_ids=(), scores={request_id: None})


async def read_rejection(services: Services, request_id: RequestId) -> Rejection | None:
    """Return what ``reject`` has saved for a request, or None."""
    value = await services.redis.get(redis_keys.miniapp_rejection(dedup_key_of(request_id)))
    return None if value is None else _REJECTION_FORMAT.validate_json(value)
