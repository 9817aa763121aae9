"""Lets a correct guess from the Mini App wait behind the earlier commands and guesses of its chat.

Only a wrong guess may overtake a command. The update worker submits the guess in its turn. If it is
rejected then, the player learns why when the Mini App repeats its request.
"""

from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Final, NamedTuple, Self

from pydantic_core import to_json

from engine import ids
from engine.game.model import Account, ChatLocation
from engine.ids import RoundId
from engine.lanes import NO_CAP, Submission
from engine.service.core import updates
from engine.service.core.context import Services
from engine.service.core.requests import Request
from engine.service.core.update_metadata import UpdateMetadata
from engine.service.play.validation import ValidGuess

_FIRST_UPDATE_ID: Final = 2**32
"""Telegram's own update IDs are lower."""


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


async def try_to_wait(services: Services, guess: ValidGuess) -> bool:
    """Queue a correct guess in the urgent group of its chat. Return False if it needn't wait."""
    request = guess.request
    tg_chat_id = request.location.tg_chat_id
    if not guess.may_decide or request.location.is_private:
        return False
    if not await updates.count_ordered_updates(services, tg_chat_id):
        return False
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
        payload=to_json({"update_id": update_id, updates.MINIAPP_GUESS: content}),
        ignores_cap=True,
    )
    await services.updates.enqueue_many([job], lane_cap=NO_CAP)
    return True
