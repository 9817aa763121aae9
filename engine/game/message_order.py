"""Decides which of a chat's unsent messages gets the next Bot API call. Does no I/O.

Telegram gives a busy group only one call every few seconds, which all of its topics share. See
docs/architecture.md#message-delivery.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto
from typing import Final, NamedTuple

from engine.game.messages import (
    BoardUpdate,
    DailyFinished,
    DeliveryPolicy,
    GuessList,
    GuessResult,
    Message,
    OutgoingMessage,
    RoundOver,
    SettingsMenu,
)
from engine.game.model import Room, Round


class Category(StrEnum):
    """The scheduling class of a message."""

    CONFIRMATION = auto()
    MENU = auto()
    ROUND_OVER = auto()
    STOP = auto()
    """The round-over message of a stopped round, which any member can trigger at will."""
    BOARD = auto()
    REPLY = auto()
    REPLY_ELSEWHERE = auto()
    """A reply in a topic or comment thread that has no open round."""
    DIGEST = auto()


_REPLIES: Final = (Category.REPLY, Category.REPLY_ELSEWHERE)

LastCalls = Mapping[Category, int]
"""When the latest call of each category except ``BOARD`` ended, by ``QueueClock.now_ms``."""


class Unsent(NamedTuple):
    """An outbox message, with the current state of its room."""

    message: OutgoingMessage
    room: Room
    open_round: Round | None

    @property
    def category(self) -> Category:
        """The category that decides when this message is sent."""
        content = self.message.content
        if isinstance(content, BoardUpdate):
            has_board = self.open_round and self.room.has_board_of(self.open_round.id)
            # A request for an existing board may only get the reply "The board is just above".
            return Category.REPLY if content.is_new and has_board else Category.BOARD
        if self.open_round and is_on_board(content, self.room, self.open_round):
            return Category.BOARD
        if isinstance(content, RoundOver):
            return Category.STOP if content.reason == "ended" else Category.ROUND_OVER
        if isinstance(content, SettingsMenu):
            return Category.MENU
        if DeliveryPolicy.OVERTAKES_BACKLOG in content.policy:
            return Category.CONFIRMATION
        if DeliveryPolicy.BULK in content.policy:
            return Category.DIGEST
        if self.open_round and self.message.channel_post_id in {None, self.room.channel_post_id}:
            return Category.REPLY
        return Category.REPLY_ELSEWHERE


def _rank(unsent: Unsent, last_calls: LastCalls) -> tuple[int, ...]:
    """Return the priority, the queue position as a time, and any tie-breaker. Lowest goes first."""
    category = unsent.category
    created_ms = unsent.message.created_ms
    last_call_ms = last_calls.get(category, 0)
    match category:
        case Category.CONFIRMATION:
            return 1, created_ms
        case Category.MENU:
            return 2, created_ms
        case Category.ROUND_OVER | Category.STOP:  # each overtakes any other message only once
            return 3, last_call_ms + 1
        case Category.BOARD:
            return 3, created_ms
        case Category.REPLY | Category.REPLY_ELSEWHERE:
            # Once replies are sent, the rest go to the back, where the two categories alternate.
            last_reply_ms = max(last_calls.get(each, 0) for each in _REPLIES)
            if created_ms <= last_reply_ms:
                return 3, last_reply_ms, last_call_ms
            return 3, created_ms
        case Category.DIGEST:
            return 4, created_ms


def choose_next(backlog: Sequence[Unsent], last_calls: LastCalls) -> list[Unsent]:
    """Return the message that gets the next call, followed by those that might share that call.

    ``backlog`` holds the messages of one chat, oldest first, without the obsolete ones.
    """
    ready = _list_ready(backlog)
    first = min(ready, key=lambda each: _rank(each, last_calls))
    if first.category in {Category.ROUND_OVER, Category.STOP, Category.DIGEST}:
        return [first]
    categories = {first.category, Category.BOARD, *_REPLIES}
    in_room = [each for each in ready if each.room.id == first.room.id and each is not first]
    return [first, *(each for each in in_room if each.category in categories)]


def _list_ready(backlog: Sequence[Unsent]) -> list[Unsent]:
    """Leave out the messages that must appear below another unsent message in their room.

    Rounds appear in order, and a board that is reposted for /guesses follows that list.
    """
    endings = [each for each in backlog if isinstance(each.message.content, RoundOver)]
    oldest_endings = {each.room.id: each for each in reversed(endings)}
    listing_room_ids = set()
    ready = []
    for each in backlog:
        content = each.message.content
        if isinstance(content, GuessList):
            listing_room_ids.add(each.room.id)
        if each.room.id in listing_room_ids and content == BoardUpdate(follows_list=True):
            continue
        follows_ending = oldest_endings.get(each.room.id, each) is not each
        if follows_ending and each.category in {Category.BOARD, Category.ROUND_OVER, Category.STOP}:
            continue
        ready.append(each)
    return ready


def find_obsolete(backlog: Sequence[Unsent], last_calls: LastCalls) -> list[OutgoingMessage]:
    """Return the messages that later events have superseded. ``backlog`` is oldest first."""
    endings = [each for each in backlog if isinstance(each.message.content, RoundOver)]
    newest_endings = {each.room.id: each.message for each in endings}
    results = [each for each in backlog if isinstance(each.message.content, DailyFinished)]
    ended_round_ids = {each.message.content.about_round_id for each in endings + results}

    def is_obsolete(message: OutgoingMessage, room: Room, open_round: Round | None) -> bool:
        content = message.content
        if isinstance(content, RoundOver):
            return content.reason == "ended" and message is not newest_endings[room.id]
        if isinstance(content, BoardUpdate):
            # If a round ends without a round-over message, a board update removes its board.
            return open_round is None and (room.board is None or room.id in newest_endings)
        if content.says_paused is not None:
            is_overtaken = message.created_ms <= last_calls.get(Category.CONFIRMATION, 0)
            return is_overtaken and content.says_paused != room.is_paused
        if room.is_private and is_score(content) and content.about_round_id not in ended_round_ids:
            return False  # nothing else would show this score
        open_round_id = open_round.id if open_round else None
        has_round_ended = content.about_round_id not in {None, open_round_id}
        return has_round_ended and DeliveryPolicy.EXPIRES_WITH_ROUND in content.policy

    return [each.message for each in backlog if is_obsolete(*each)]


def is_on_board(content: Message, room: Room, round_: Round) -> bool:
    """Return whether the board shows a message. Guesses under another post need their own reply."""
    if not isinstance(content, GuessResult):
        return isinstance(content, BoardUpdate)
    sees_board = content.channel_post_id in {None, room.channel_post_id}
    return sees_board and content.is_counted and content.round_id == round_.id


def is_score(content: Message) -> bool:
    return isinstance(content, GuessResult) and content.is_counted
