"""Merges a room's outbox messages into Bot API calls, to make the most of the rate limits."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Final

from telegram import InlineKeyboardMarkup

from bot.telegram import boards, keyboards, menu_keyboards
from bot.telegram.rate_limiter import Priority
from bot.texts import settings_menu
from bot.texts.render import Renderer
from engine.game.messages import (
    UNCOUNTED_OUTCOMES,
    AdminAction,
    BoardUpdate,
    DailyFinished,
    Digest,
    GuessResult,
    Message,
    OutgoingMessage,
    Reason,
    Refusal,
    RoundOver,
    SettingsMenu,
)
from engine.game.model import Room, Round
from engine.ids import RoundId
from engine.service.admin.settings import SettingsView
from engine.service.play.views import Board

_TALK_MESSAGES: Final = 3
"""With this many messages below a group's board, a tapped guess moves it down, too."""
_MOVE_MS: Final = 20_000
"""How old a board must be for a move that can wait. Players may be using its buttons."""
_RENEW_MS: Final = 60_000
"""How old a private chat's board must be before it is sent again because it is out of sight."""
_NEW_BOARD: Final = BoardUpdate(is_new=True)


class CallMethod(Enum):
    """How a call shows its text in the chat."""

    SEND = auto()
    """In a new message. The board stays as it is."""
    EDIT_BOARD = auto()
    """By editing the board's message."""
    REPLACE_BOARD = auto()
    """In a new message. The old board is deleted some seconds after Telegram has confirmed it."""
    SHOW_MENU = auto()
    """By editing the message ``menu_id``, or in a new message if there is none."""


@dataclass(frozen=True, slots=True)
class Call:
    """A call that sends or edits one Telegram message, and the outbox messages that it delivers.

    ``is_board``: it shows the open round. ``is_notice``: it is deleted after a minute.
    ``is_silent``: it makes no notification sound.
    """

    method: CallMethod
    messages: Sequence[OutgoingMessage]
    html: str
    keyboard: InlineKeyboardMarkup | None = None
    reply_to: int | None = None
    priority: Priority = Priority.ANSWER
    is_board: bool = False
    is_silent: bool = False
    is_notice: bool = False
    menu_id: int | None = None

    @property
    def changes_board(self) -> bool:
        return self.method in {CallMethod.EDIT_BOARD, CallMethod.REPLACE_BOARD}

    @property
    def must_arrive(self) -> Sequence[OutgoingMessage]:
        """The messages for which a duplicate is better than a loss."""
        if self.is_board or self.menu_id is not None:
            return self.messages
        return [message for message in self.messages if _is_result(message.content)]


@dataclass(frozen=True, slots=True)
class BoardPosition:
    """Where a room's board is in its chat. ``below`` counts the messages below it."""

    below: int
    age_ms: int


def render_reveal(
    room: Room, reveal: OutgoingMessage, renderer: Renderer, bot_link: str, *, is_late: bool
) -> Call:
    """Render the end of a round. It replaces the board, so that everyone sees who won.

    ``is_late``: the board already shows the next round, so it stays.
    """
    html = renderer.render(reveal.content)
    keyboard = keyboards.build_keyboard(renderer, room, reveal.content, bot_link)
    method = CallMethod.SEND if is_late else CallMethod.REPLACE_BOARD
    return Call(method, [reveal], html, keyboard, reveal.reply_to, Priority.REVEAL)


def find_board_messages(
    messages: Sequence[OutgoingMessage], round_id: RoundId, round_post: int | None
) -> list[OutgoingMessage]:
    """Return the messages that the board of a round delivers.

    ``round_post`` is the channel post under which the round is played. Under any other post
    the board can't be seen, so guesses there need their own replies.
    """
    post_ids = {None, round_post}
    visible = [message for message in messages if _find_commented_post(message) in post_ids]
    return [message for message in visible if _is_for_board(message.content, round_id)]


def is_new_board_due(
    room: Room, board_messages: Sequence[OutgoingMessage], position: BoardPosition
) -> bool:
    """Return whether the board must move to the end of the chat to deliver its messages."""
    if room.board_message is None:
        return True
    is_out_of_sight = position.below >= boards.OUT_OF_SIGHT
    is_requested = _is_board_requested(board_messages)
    if room.is_private:
        return is_requested or (is_out_of_sight and position.age_ms >= _RENEW_MS)
    may_move = position.age_ms >= _MOVE_MS
    if is_requested and (may_move or is_out_of_sight):
        return True
    if has_typed_guess(board_messages) and position.below > 1:
        return True
    return position.below >= _TALK_MESSAGES and may_move


def has_typed_guess(messages: Sequence[OutgoingMessage]) -> bool:
    return any(answer.reply_to is not None for answer in _find_board_answers(messages))


def _is_board_requested(messages: Sequence[OutgoingMessage]) -> bool:
    return any(message.content == _NEW_BOARD for message in messages)


def find_separate_messages(
    room: Room,
    messages: Sequence[OutgoingMessage],
    board_messages: Sequence[OutgoingMessage],
    *,
    below: int,
    is_due: bool,
) -> Sequence[OutgoingMessage]:
    """Return the messages that need a call of their own now, or none if the board goes first."""
    # The oldest message decides, so neither the board nor the other messages starve.
    if is_due and messages[0] in board_messages:
        return []
    on_board = {message.id for message in board_messages}
    others = [message for message in messages if message.id not in on_board]
    if not room.is_private:
        return others
    # A private chat keeps each answer below its guess, unless the board is directly above.
    if others or (below > 1 and _find_board_answers(board_messages)):
        return messages
    return []


def refuse_new_board(room: Room, messages: Sequence[OutgoingMessage]) -> Sequence[OutgoingMessage]:
    """Replace typed requests for the board with a refusal that points to it.

    A request that is older than the board has already been answered by it.
    """
    answered = []
    for message in messages:
        is_below_board = (message.reply_to or 0) > (room.board_message or 0)
        if message.content == _NEW_BOARD and is_below_board:
            answered.append(replace(message, content=Refusal(Reason.BOARD_ABOVE)))
        else:
            answered.append(message)
    return answered


def plan_board(method: CallMethod, room: Room, messages: Sequence[OutgoingMessage]) -> Call:
    """Return the board's call without its content, which ``render_board`` adds.

    It makes a sound only if it is the round's first board, or was asked for.
    """
    is_silent = room.board_message is not None and not _is_board_requested(messages)
    priority = Priority.ANSWER
    if method is CallMethod.REPLACE_BOARD and not is_silent:
        priority = Priority.REVEAL
    # A forum is exempt: its postponed refresh would delay the answers in its other topics.
    if method is CallMethod.EDIT_BOARD and not has_typed_guess(messages) and not room.has_topics:
        priority = Priority.REFRESH
    return Call(method, messages, html="", priority=priority, is_board=True, is_silent=is_silent)


def render_board(
    call: Call, board: Board, renderer: Renderer, room: Room, miniapp_url: str | None
) -> Call:
    answers = _find_board_answers(call.messages)
    contents = [answer.content for answer in answers if isinstance(answer.content, GuessResult)]
    html = renderer.render_board(board, contents)
    keyboard = keyboards.build_board_keyboard(renderer, room.id, board, miniapp_url)
    return replace(call, html=html, keyboard=keyboard)


def find_menu(messages: Sequence[OutgoingMessage]) -> SettingsMenu | None:
    """Pick the menu that has waited longest, and return its newest page."""
    menus = [message.content for message in messages if isinstance(message.content, SettingsMenu)]
    if not menus:
        return None
    pages = [menu for menu in menus if _is_same_menu(menu, menus[0])]
    return pages[-1]


def render_menu(
    menu: SettingsMenu, view: SettingsView, messages: Sequence[OutgoingMessage], renderer: Renderer
) -> Call:
    """Render a page, which also answers the earlier presses in its menu.

    A menu shares its message with nothing else, because the next edit would erase that.
    """
    carried = [message for message in messages if _is_same_menu(message.content, menu)]
    html = settings_menu.render_page(renderer, menu.page, view)
    keyboard = menu_keyboards.build_menu_keyboard(renderer, menu.page, view)
    return Call(
        CallMethod.SHOW_MENU,
        carried,
        html,
        keyboard,
        priority=Priority.MENU,
        menu_id=menu.message_id,
    )


def _is_same_menu(content: Message, menu: SettingsMenu) -> bool:
    return isinstance(content, SettingsMenu) and content.message_id == menu.message_id


def render_message(
    room: Room, messages: Sequence[OutgoingMessage], renderer: Renderer, bot_link: str
) -> Call:
    """Merge as many messages as fit one call. The text is empty if only the board changed."""
    commented_post = _find_commented_post(messages[0])
    in_place = [message for message in messages if _find_commented_post(message) == commented_post]
    together = _keep_one_round(in_place)
    html, composed = renderer.compose([message.content for message in together])
    carried = [message for message in together if message.content in composed]
    keyboard = None  # of the last message that has any
    for message in carried:
        keyboard = keyboards.build_keyboard(renderer, room, message.content, bot_link) or keyboard
    reply_to = carried[0].reply_to if len(carried) == 1 else commented_post
    # A private chat keeps all answers: a player may come back to it much later.
    is_notice = not room.is_private and all(_is_notice(message.content) for message in carried)
    is_digest = all(isinstance(message.content, Digest) for message in carried)
    return Call(
        CallMethod.SEND,
        carried,
        html,
        keyboard,
        reply_to,
        priority=Priority.DIGEST if is_digest else Priority.ANSWER,
        is_notice=is_notice,
        is_silent=is_digest,
    )


def _keep_one_round(messages: Sequence[OutgoingMessage]) -> list[OutgoingMessage]:
    """Leave out messages about a second round, so that no summary compares scores of two rounds."""
    round_ids = [_find_round(message.content) for message in messages]
    first_round = next(filter(None, round_ids), None)
    return [message for message in messages if _find_round(message.content) in {None, first_round}]


def _find_round(content: Message) -> RoundId | None:
    """Return the round that a message is about, if any."""
    if isinstance(content, GuessResult | AdminAction | RoundOver | DailyFinished):
        return content.round
    return None


def _find_commented_post(message: OutgoingMessage) -> int | None:
    """Return the channel post under which the answered guess was typed, if any.

    For an ``OTHER_POST`` refusal, return the refused command instead. The refusal is then never
    merged, so it can't land in the round's own comments.
    """
    content = message.content
    if isinstance(content, Refusal) and content.reason is Reason.OTHER_POST:
        return message.reply_to
    return content.commented_post if isinstance(content, GuessResult) else None


def _is_notice(content: Message) -> bool:
    return isinstance(content, AdminAction | Refusal)


def find_reveal(messages: Sequence[OutgoingMessage]) -> OutgoingMessage | None:
    """Return the first message that ends a round."""
    return next((message for message in messages if isinstance(message.content, RoundOver)), None)


def find_outdated(
    room: Room, messages: Sequence[OutgoingMessage], open_round: Round | None
) -> list[OutgoingMessage]:
    """Return the counted scores and the "about to end" notices of rounds that have ended.

    In a private chat, scores are outdated only if their round's reveal is waiting too.
    """
    open_id = open_round.id if open_round else None
    contents = [message.content for message in messages]
    revealed = {content.round for content in contents if isinstance(content, RoundOver)}

    def is_outdated(content: Message) -> bool:
        round_id = _find_round(content)
        if round_id in {None, open_id}:
            return False
        if _is_counted_answer(content):
            return not room.is_private or round_id in revealed
        return isinstance(content, AdminAction)

    return [message for message in messages if is_outdated(message.content)]


def find_board_updates(messages: Sequence[OutgoingMessage]) -> list[OutgoingMessage]:
    """Return the messages that only say that the board changed."""
    return [message for message in messages if isinstance(message.content, BoardUpdate)]


def _find_board_answers(messages: Sequence[OutgoingMessage]) -> list[OutgoingMessage]:
    """Return the answers that the board can show: late guesses aren't on it."""
    return [message for message in messages if _is_counted_answer(message.content)]


def _is_for_board(content: Message, round_id: RoundId) -> bool:
    if isinstance(content, BoardUpdate):
        return True
    return _is_counted_answer(content) and _find_round(content) == round_id


def _is_counted_answer(content: Message) -> bool:
    return isinstance(content, GuessResult) and content.outcome not in UNCOUNTED_OUTCOMES


def _is_result(content: Message) -> bool:
    return _is_counted_answer(content) or isinstance(content, RoundOver | DailyFinished)
