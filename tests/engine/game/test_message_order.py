"""The order in which the unsent messages of a chat get their Bot API calls."""

import random
from copy import replace
from typing import Final

import pytest

from engine.game.message_order import LastReply, Unsent, choose_next, find_obsolete, is_on_board
from engine.game.messages import (
    AdminAction,
    BoardUpdate,
    Digest,
    GuessList,
    HelpPage,
    Message,
    OutgoingMessage,
    Reason,
    Rejection,
    SettingsMenu,
    Urgency,
)
from engine.game.model import Pause, Room, Round
from engine.ids import MessageId, RoomId
from tests.support.samples import OVER, ROOM, ROUND, SCORE

RULES: Final = HelpPage("rules")
RESUMED: Final = AdminAction("resumed", "Ana")
WIN: Final = replace(OVER, round_id=ROUND.id)
"""Unlike ``OVER``, this ends the round that the board of ``ROOM`` shows."""
STOPPED: Final = replace(OVER, reason="ended", winner=None)
TOPICS: Final = [replace(ROOM, id=RoomId(f"ROM{number}")) for number in range(6)]
NO_BOARDS: Final = [replace(topic, board_message_id=None) for topic in TOPICS]


class Outbox:
    """Models the worst case, in which only the messages for one board can share a call."""

    def __init__(self, *contents: Message) -> None:
        self.backlog: list[Unsent] = []
        self._last_reply = LastReply()
        self._now_ms = 0
        self.add(*contents)

    def add(self, *contents: Message, room: Room = ROOM, round_: Round | None = ROUND) -> None:
        for content in contents:
            self._now_ms += 10
            id_ = MessageId(str(self._now_ms))
            message = OutgoingMessage(id_, room.chat_id, 0, content, created_ms=self._now_ms)
            self.backlog.append(Unsent(message, room, round_))
        self._remove(find_obsolete(self.backlog, now_ms=0))

    def call(self) -> Unsent:
        first, *others = choose_next(self.backlog, self._last_reply)
        self._remove([first.message])
        if is_on_board(first.message.content, first.room, first.open_round):
            self._remove(
                [each.message for each in others if each.effective_urgency is Urgency.BOARD]
            )
        if first.effective_urgency is Urgency.REPLY:
            self._last_reply = LastReply(self._now_ms + 5, first.is_near_game)
        self._remove(find_obsolete(self.backlog, now_ms=0))
        self._now_ms += 10
        return first

    def drain(self) -> list[Message]:
        sent = []
        while self.backlog:
            sent.append(self.call().message.content)
        return sent

    def _remove(self, messages: list[OutgoingMessage]) -> None:
        ids = {message.id for message in messages}
        self.backlog = [each for each in self.backlog if each.message.id not in ids]


def test_confirmation_goes_first_and_digest_last() -> None:
    order = [RESUMED, SettingsMenu(), WIN, RULES, Digest(21_000, 0, (), 0)]
    assert Outbox(*reversed(order)).drain() == order


def test_notice_that_any_member_can_trigger_is_not_a_confirmation() -> None:
    ending = AdminAction("round_ending", "Ben", round_id=ROUND.id)
    assert Outbox(RULES, ending).drain() == [RULES, ending]


@pytest.mark.parametrize("order", [[SCORE, RULES], [RULES, SCORE]])
def test_board_and_a_single_reply_keep_their_order(order: list[Message]) -> None:
    assert Outbox(*order).drain() == order


def test_boards_of_all_topics_wait_for_only_one_call_of_replies() -> None:
    outbox = Outbox(RULES, RULES, BoardUpdate(is_new=True))
    for topic in TOPICS[:2]:
        outbox.add(SCORE, room=topic)
    assert outbox.drain() == [RULES, SCORE, SCORE, RULES, BoardUpdate(is_new=True)]


def test_replies_in_many_topics_alternate_with_those_next_to_the_game() -> None:
    outbox = Outbox()
    for topic in TOPICS:
        outbox.add(RULES, room=topic, round_=None)
    outbox.add(GuessList(), GuessList(), SCORE)
    assert outbox.drain()[:5] == [RULES, SCORE, GuessList(), RULES, GuessList()]


def test_board_follows_the_guess_list_and_the_earlier_rounds() -> None:
    order = [RULES, GuessList(), BoardUpdate(follows_list=True)]
    assert Outbox(*order).drain() == order
    assert Outbox(SCORE, OVER, OVER).drain() == [OVER, OVER, SCORE]


def test_board_command_lets_only_one_call_of_later_long_replies_go_first() -> None:
    request = BoardUpdate(is_new=True)
    assert Outbox(request, RULES, GuessList()).drain() == [RULES, request, GuessList()]


def test_stopped_round_is_dropped_once_a_newer_round_has_ended_in_its_room() -> None:
    expired = replace(STOPPED, reason="expired")
    outbox = Outbox()
    outbox.add(STOPPED, OVER, STOPPED, expired, STOPPED, round_=None)
    outbox.add(OVER, room=TOPICS[0])
    assert outbox.drain() == [OVER, expired, STOPPED, OVER]


def test_unseen_stops_do_not_delay_a_score_once_their_topics_have_newer_rounds() -> None:
    outbox = Outbox()
    for topic in NO_BOARDS:
        outbox.add(STOPPED, room=topic)
    outbox.add(SCORE)
    assert outbox.drain() == [SCORE]


@pytest.mark.parametrize("had_board", [True, False], ids=["recorded", "row of 0.17.0"])
def test_stopped_round_that_had_a_board_is_never_dropped(*, had_board: bool) -> None:
    seen = replace(STOPPED, had_board=True) if had_board else replace(STOPPED, round_id=ROUND.id)
    assert Outbox(seen, STOPPED, STOPPED).drain() == [seen]


@pytest.mark.parametrize("topics", [TOPICS, NO_BOARDS], ids=["with boards", "without boards"])
def test_win_does_not_wait_for_rounds_stopped_in_many_topics(topics: list[Room]) -> None:
    outbox = Outbox()
    for topic in topics:
        outbox.add(STOPPED, room=topic, round_=None)
    outbox.add(WIN, round_=None)
    assert outbox.drain()[0] == WIN


def test_next_board_waits_for_one_round_stopped_elsewhere_without_a_board() -> None:
    outbox = Outbox()
    for topic in NO_BOARDS:
        outbox.add(STOPPED, room=topic, round_=None)
    seen = replace(STOPPED, had_board=True)
    outbox.add(seen, BoardUpdate(is_new=True), room=replace(ROOM, board_round_id=seen.round_id))
    assert outbox.drain()[:3] == [STOPPED, seen, BoardUpdate(is_new=True)]


def test_scores_and_notices_expire_with_their_round() -> None:
    late = replace(SCORE, outcome="late")
    time_up = Rejection(Reason.TIME_IS_UP, round_id=ROUND.id)
    outbox = Outbox()
    outbox.add(SCORE, BoardUpdate(), time_up, OVER, late, round_=None)
    assert outbox.drain() == [OVER, late]


def test_reply_is_dropped_only_if_it_contradicts_the_pause_state() -> None:
    rejection = Rejection(Reason.PAUSED)
    assert Outbox(rejection, RESUMED).drain() == [RESUMED]
    outbox = Outbox()
    outbox.add(rejection, room=replace(TOPICS[0], own_pause=Pause(None, None)))
    outbox.add(RESUMED)
    assert outbox.drain() == [RESUMED, rejection]


@pytest.mark.parametrize("reason", [Reason.PAUSED, Reason.PAUSED_BY_OPERATOR])
def test_reply_that_a_guess_did_not_count_outlasts_the_pause(reason: Reason) -> None:
    rejection = Rejection(reason, is_guess=True)
    assert Outbox(rejection, RESUMED).drain() == [RESUMED, rejection]


@pytest.mark.parametrize("seed", range(20))
def test_nothing_starves_while_members_cause_more_messages_than_there_are_calls(seed: int) -> None:
    rng = random.Random(seed)
    traffic: list[tuple[Message, Room, Round | None]] = []
    for topic in TOPICS[:3]:
        contents = (SCORE, RULES, BoardUpdate(is_new=True), GuessList())
        traffic += [(each, topic, ROUND) for each in contents]
    for topic in NO_BOARDS[3:]:
        traffic += [(OVER, topic, None), (STOPPED, topic, None), (RULES, topic, None)]
    flood = rng.sample(traffic, rng.randint(1, len(traffic)))
    outbox = Outbox()
    for content, room, round_ in rng.choices(traffic, k=10):
        outbox.add(content, room=room, round_=round_)
    first_ids = {each.message.id for each in outbox.backlog}
    overtaken_ids: set[MessageId] = set()

    for _ in range(10 * 6):  # each cycle serves three boards, a win, a stop and a reply
        for content, room, round_ in rng.choices(flood, k=2):
            outbox.add(content, room=room, round_=round_)
        if outbox.call().effective_urgency is Urgency.REPLY:
            board_ids = {
                it.message.id for it in outbox.backlog if it.effective_urgency is Urgency.BOARD
            }
            assert not board_ids & overtaken_ids, "a board waited for a second call of replies"
            overtaken_ids = board_ids
    assert not first_ids & {each.message.id for each in outbox.backlog}
