"""Stores drafts, the partial guesses that players enter with the emoji buttons.

Button presses are the most frequent type of update, so a single Lua script edits the draft and
reads all other Redis state needed to answer the callback query.
"""

from dataclasses import dataclass
from enum import StrEnum

from engine import redis_keys
from engine.game.model import ChatLocation
from engine.game.request_id import Press
from engine.ids import RoundId
from engine.lanes import RedisClient
from engine.lanes.server import read_script


class Edit(StrEnum):
    """The operation that a button press applies to a draft guess."""

    NONE = "none"
    ADD = "add"
    """Append an emoji unless the draft is full. Starts a new draft after a submitted one."""
    ERASE = "erase"
    MARK_SENT = "mark_sent"
    RECORD_PRESS = "record_press"
    """Record only the callback query ID, so that a redelivery can't submit a later draft."""


@dataclass(frozen=True, slots=True)
class PressState:
    """The draft guess after a button press, plus the state needed to answer the callback query.

    ``newest_board_id`` is the message ID of the current board, or None if none is recorded.
    """

    emoji_ids: tuple[str, ...]
    is_sent: bool
    is_duplicate: bool
    has_missed_score: bool
    newest_board_id: int | None


class Drafts:
    """Redis storage for draft guesses, one per player per round."""

    def __init__(self, redis: RedisClient) -> None:
        self._apply_press = redis.register_script(read_script("bot.telegram", "apply_press"))

    async def apply(
        self,
        press: Press,
        location: ChatLocation,
        round_id: RoundId,
        edit: Edit,
        *,
        emoji_id: str = "",
        places: int = 0,
    ) -> PressState:
        """Edit a draft in one Redis round trip. A redelivered button press has no effect.

        ``Edit.ADD`` requires ``emoji_id`` and ``places``, the length of the code.
        """
        keys = [
            redis_keys.draft(location.tg_chat_id, round_id, press.tg_user_id),
            redis_keys.missed_score(location.tg_chat_id, press.tg_user_id),
            redis_keys.newest_board(*location.key),
            redis_keys.draft_index(location.tg_chat_id, press.tg_user_id),
        ]
        reply = await self._apply_press(keys, [press.id, edit, emoji_id, places])
        emoji_ids, is_sent, is_duplicate, has_missed_score, newest_board = reply
        return PressState(
            emoji_ids=tuple(emoji_ids.decode().split()),
            is_sent=bool(is_sent),
            is_duplicate=bool(is_duplicate),
            has_missed_score=bool(has_missed_score),
            newest_board_id=None if newest_board is None else int(newest_board),
        )
