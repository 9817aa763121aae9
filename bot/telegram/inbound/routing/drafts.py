"""Stores drafts, the partial guesses that players enter with the emoji buttons.

Button presses are the most frequent type of update, so one Lua script edits the drafts of a batch
and reads all other Redis state needed to answer the callback queries. The script is atomic, so two
processes that handle the same presses get the same guesses.
"""

from collections import defaultdict
from collections.abc import Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from redis.asyncio import RedisCluster

from engine import redis_keys
from engine.batcher import gather
from engine.game.model import ChatLocation
from engine.game.request_id import Press
from engine.ids import RoundId
from engine.lanes import RedisClient
from engine.lanes.server import COMMON_TAG, Command, Server, read_script, register_script
from engine.retries import warn_once_a_minute


class Edit(StrEnum):
    """The operation that a button press applies to a draft guess."""

    NONE = "none"
    ADD = "add"
    """Append an emoji unless the draft is full. Starts a new draft after a sent one."""
    ERASE = "erase"
    SEND = "send"
    """Take the draft as a guess. A full draft then counts as sent, even if it is rejected."""


class DraftEdit(NamedTuple):
    """An edit by a press. ``ADD`` needs ``emoji_id``. It and ``SEND`` need the code's length.

    ``last_loss_ms`` is when a lost press was noticed. A draft that hasn't seen it yet starts anew.
    """

    press: Press
    location: ChatLocation
    round_id: RoundId
    edit: Edit
    emoji_id: str = ""
    places: int = 0
    last_loss_ms: int = 0


class PressState(NamedTuple):
    """The draft guess after a button press, plus the state needed to answer the callback query.

    Attributes:
        guess: The emoji IDs that this press has sent, now or before a redelivery, or None.
        first_press_id: The earlier press that has sent the same draft, or None.
        is_double_tap: For a press of *Guess*, whether the draft was sent moments before.
        newest_board_id: The message ID of the current board, or 0 if none is recorded.
    """

    emoji_ids: tuple[str, ...]
    guess: tuple[str, ...] | None
    first_press_id: str | None
    is_sent: bool
    is_duplicate: bool
    is_double_tap: bool
    has_missed_score: bool
    newest_board_id: int


class Drafts:
    """Redis storage for draft guesses, one per player per round."""

    def __init__(self, redis: RedisClient, replicas: int = 0) -> None:
        self._redis = redis
        self._replicas = replicas
        self._server = Server(redis, COMMON_TAG)
        self._sha = register_script(read_script("bot.telegram", "apply_presses"))

    async def apply(self, edits: Sequence[DraftEdit]) -> list[PressState]:
        """Edit drafts in order, in one round trip. A redelivered button press has no effect.

        Raises:
            REDIS_ERRORS: If Redis is unavailable, or too few replicas acknowledge the edits.
        """
        numbers_by_shard = defaultdict(list)
        for number, edit in enumerate(edits):
            numbers_by_shard[redis_keys.shard_of(edit.location.tg_chat_id)].append(number)
        shards = numbers_by_shard.values()
        calls = [self._build_call([edits[number] for number in numbers]) for numbers in shards]
        states: dict[int, PressState] = {}
        for numbers, replies in zip(shards, await self._run(calls), strict=True):
            states.update(zip(numbers, map(_parse_state, replies), strict=True))
        return [states[number] for number in range(len(edits))]

    async def _run(self, calls: Sequence[Command]) -> list[Any]:
        if isinstance(self._redis, RedisCluster):
            return await gather([self._run_in_cluster(self._redis, call) for call in calls])
        return await self._server.run_replicated(self._replicas, *calls)

    async def _run_in_cluster(self, cluster: RedisCluster, call: Command) -> Any:
        if not self._replicas:
            return await cluster.execute_command(*call)  # shares a pipeline with the node's shards
        _, _, _, first_key, *_ = call
        (replies,) = await Server(cluster, str(first_key)).run_replicated(self._replicas, call)
        return replies

    def _build_call(self, edits: Sequence[DraftEdit]) -> Command:
        keys = []
        arguments: list[str | int] = []
        for press, location, round_id, edit, emoji_id, places, last_loss_ms in edits:
            keys += [
                redis_keys.draft(location.tg_chat_id, round_id, press.tg_user_id),
                redis_keys.missed_score(location.tg_chat_id, press.tg_user_id),
                redis_keys.newest_board(*location.key),
                redis_keys.draft_index(location.tg_chat_id, press.tg_user_id),
            ]
            arguments += [press.id, edit, emoji_id, places, last_loss_ms]
        return ("EVALSHA", self._sha, len(keys), *keys, *arguments, redis_keys.DRAFT_TTL_S)


def _parse_state(reply: Sequence[Any]) -> PressState:
    emoji_ids, guess, first_id, *flags, board, damaged_key = reply
    is_sent, is_duplicate, is_double_tap, has_missed_score = map(bool, flags)
    if damaged_key:
        prefix, _, _tg_user_id = damaged_key.decode().rpartition(":")
        warn_once_a_minute("damaged_key_replaced", key=f"{prefix}:USER_ID")
    return PressState(
        emoji_ids=tuple(emoji_ids.decode().split()),
        guess=None if guess is None else tuple(guess.decode().split()),
        first_press_id=first_id and first_id.decode(),
        is_sent=is_sent,
        is_duplicate=is_duplicate,
        is_double_tap=is_double_tap,
        has_missed_score=has_missed_score,
        newest_board_id=board,
    )
