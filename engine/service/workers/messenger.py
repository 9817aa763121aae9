"""The interface through which workers reach the chats, and the results of a delivery."""

from typing import NamedTuple, Protocol

from engine.game.messages import GuessResult, Messages
from engine.game.model import BoardMessage, Room, Round
from engine.game.request_id import Press
from engine.service.play.payload import GuessPayload


class Messenger(Protocol):
    """Interface for sending chat messages, which keeps the engine independent of Telegram."""

    def check_reachable(self) -> None:
        """Raise a transient error if this process can't send. Does no I/O."""

    async def send(
        self, room: Room, open_round: Round | None, messages: Messages
    ) -> DeliveryResult:
        """Send the first message, and as many of the others as can share its API call."""

    async def finish_board_swap(
        self, room: Room, board: BoardMessage | None, *, is_recorded: bool
    ) -> None:
        """Remove the obsolete board message after a new one was sent. Idempotent.

        If ``is_recorded`` is True, remove the old ``room.board``. Otherwise remove ``board``.
        """

    def answer_press(self, answer: PressAnswer) -> None:
        """Show the score of a guess as a toast, without blocking."""


class PressAnswer(NamedTuple):
    """The score of a guess that was entered with buttons, and the press that it answers."""

    room: Room
    press: Press
    guess: GuessPayload
    result: GuessResult


class Sent(NamedTuple):
    """``messages`` were delivered or are no longer needed.

    ``board`` is the current board message. ``confirmed_ms`` is when Telegram confirmed the call, or
    None if no call was needed.
    """

    messages: Messages
    board: BoardMessage | None = None
    confirmed_ms: int | None = None


class Unconfirmed(NamedTuple):
    """The API call got no response, so ``messages`` may or may not have been delivered.

    ``board`` is the board message to record once no retries remain.
    """

    messages: Messages
    board: BoardMessage | None


class Undeliverable(NamedTuple):
    """``messages`` failed permanently. Other messages to the same chat are unaffected."""

    messages: Messages
    reason: str
    is_topic_deleted: bool = False
    is_topic_closed: bool = False


class Postponed(NamedTuple):
    """Nothing was sent, and the call should be retried after ``delay_ms``.

    ``reason`` is the Telegram error, or empty if our own rate limiter deferred the call.
    ``is_chat_limit`` is True if the cause is the per-chat rate limit or an HTTP 429 for this chat.
    """

    delay_ms: int
    reason: str = ""
    is_chat_limit: bool = False


class ChatMoved(NamedTuple):
    """Nothing was sent because the chat has migrated to a new chat ID."""

    tg_chat_id: int


class ChatGone(NamedTuple):
    """Nothing was sent because the bot can no longer post in the chat.

    ``is_removed`` means that the bot was removed from the group, or blocked by the user. Otherwise
    the chat may let the bot write again, and Telegram won't report that.
    """

    reason: str
    is_removed: bool


DeliveryResult = Sent | Unconfirmed | Undeliverable | Postponed | ChatMoved | ChatGone
