"""Implements ``codemojex doctor --chat``, which sends a test board to a real chat.

The check does not use Redis or the database and does not fetch updates, so it is safe to run while
the bot is running.
"""

import json
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, cast

from telegram import Bot, ChatFullInfo, ChatMember, InlineKeyboardMarkup
from telegram.constants import ChatType, ParseMode
from telegram.error import ChatMigrated, InvalidToken, TelegramError

from bot.cli.doctor.report import Report
from bot.errors import UnknownTokenError
from bot.settings import Settings
from bot.telegram.buttons.keyboards import build_board_keyboard
from bot.telegram.buttons.links import miniapp_link
from bot.telegram.client.api import NO_LINK_PREVIEW, AiohttpRequest, open_bot
from bot.telegram.client.members import is_in_chat, is_muted
from bot.texts.operators import format_title
from bot.texts.render import Renderer
from engine.game import rules, themes
from engine.game.messages import ScoredGuess
from engine.ids import PLAYER, ROOM, ROUND, PlayerId, RoomId, RoundId
from engine.service.play.views import Board

_INVALID_ID: Final = "doctor-test"
"""Placeholder ID suffix for the test board. It is invalid, so the buttons only show a toast."""
_ROUND_MS: Final = 600_000
_GENERAL_TOPIC_ID: Final = 1
"""ID of the General topic in message links. The Bot API rejects it as ``message_thread_id``."""
_CHECK_NETWORK: Final = "check the network, any proxy and CODEMOJEX_TELEGRAM_API, and try again"
_ADD_BOT: Final = "add the bot to the group, and unban it first if it was banned"
_ALLOW_MESSAGES: Final = "allow the bot to send messages in the group, or make it an admin"
_START_BOT: Final = "unblock the bot in that account, and send it /start"
_REMEDIES: Final = {
    "chat not found": (
        "check the ID (supergroup IDs start with -100), and add the bot to the group or send it "
        "/start from that account"
    ),
    "kicked": _ADD_BOT,
    "not a member": _ADD_BOT,
    "blocked by the user": _START_BOT,
    "initiate conversation": _START_BOT,
    "deactivated": "choose another chat, since this one was deleted",
    "chat was deleted": "choose another chat",
    "rights": _ALLOW_MESSAGES,
    "chat_restricted": _ALLOW_MESSAGES,
    "_forbidden": _ALLOW_MESSAGES,
    "topic_closed": "reopen the topic, or choose an open one with --topic",
    "topic_deleted": "choose another topic with --topic",
    "thread not found": "check --topic: use the number after the chat ID in a link to the topic",
    "too many requests": "wait for the specified time and try again",
    "message to edit not found": "check whether a moderation bot is deleting its messages",
}
"""Maps lowercase substrings of Bot API errors to suggested fixes. The first match is used."""


class _StepFailedError(Exception):
    """Raised to abort a check after a failed Bot API call has been reported."""


async def check_chat(
    report: Report, settings: Settings, tg_chat_id: int, topic_id: int | None
) -> None:
    """Check the bot's permissions in a chat, then send, edit and delete a test board there.

    Raises:
        UnknownTokenError: If Telegram rejects the token.
    """
    async with open_bot(settings) as bot:
        with suppress(_StepFailedError):
            await _ChatCheck(report, settings, bot).run(tg_chat_id, topic_id)


class _ChatCheck:
    def __init__(self, report: Report, settings: Settings, bot: Bot) -> None:
        self._report = report
        self._settings = settings
        self._bot = bot

    async def run(self, tg_chat_id: int, topic_id: int | None) -> None:
        """Check the token and the chat, using the new chat ID if it migrated to a supergroup.

        Raises:
            UnknownTokenError: If Telegram rejects the token.
            _StepFailedError: If a Bot API call failed. The error has already been reported.
        """
        with self._step("check the token"):
            try:
                await self._bot.initialize()
            except InvalidToken:
                raise UnknownTokenError from None
        self._report.ok(f"the token is valid for @{self._bot.username}")
        try:
            await self._check(tg_chat_id, topic_id)
        except ChatMigrated as error:
            self._report.ok(
                f"the group {tg_chat_id} has become a supergroup; its ID is now {error.new_chat_id}"
            )
            await self._check(error.new_chat_id, topic_id)

    async def _check(self, tg_chat_id: int, topic_id: int | None) -> None:
        with self._step(f"read the chat {tg_chat_id}"):
            chat = await self._bot.get_chat(tg_chat_id)
        if chat.type == ChatType.CHANNEL:
            self._report.problem(f"{tg_chat_id} is a channel; check its discussion group instead")
            return
        if chat.type == ChatType.PRIVATE:
            self._report.ok(f"{tg_chat_id} is a private chat")
        else:
            kind = "forum" if chat.is_forum else chat.type
            self._report.ok(f'{tg_chat_id} is the {kind} "{format_title(chat.title or "")}"')
            with suppress(_StepFailedError):  # sending a board may still succeed
                await self._check_rights(chat)
        if topic_id == _GENERAL_TOPIC_ID:
            topic_id = None
        await self._try_board(chat, topic_id)

    async def _check_rights(self, chat: ChatFullInfo) -> None:
        with self._step("read the bot's permissions"):
            member = await self._bot.get_chat_member(chat.id, self._bot.id)
        if not is_in_chat(member):
            self._report.problem(f"the bot is not a member; {_ADD_BOT}")
        elif member.status == ChatMember.ADMINISTRATOR:
            self._report.ok("the bot is an admin, so players can tap and type guesses")
        elif not _may_write(chat, member):
            self._report.problem(f"the bot is a member but cannot send messages; {_ALLOW_MESSAGES}")
        elif delay_s := chat.to_dict().get("slow_mode_delay"):  # avoids a deprecated attribute type
            self._report.problem(
                f"slow mode lets the bot send only one message every {delay_s} s, so replies will "
                "be delayed; make the bot an admin"
            )
        elif self._bot.can_read_all_group_messages:
            self._report.ok("the bot is a member, and players can tap and type guesses")
        else:
            self._report.ok("the bot is a member; make it an admin if players want to type guesses")

    async def _try_board(self, chat: ChatFullInfo, topic_id: int | None) -> None:
        renderer = Renderer()
        board, played_board = _build_sample_boards()
        keyboard = self._build_keyboard(renderer, board)
        with self._step("send a board", f"delete the board if it arrived, {_CHECK_NETWORK}"):
            message = await self._bot.send_message(
                chat.id,
                renderer.render_board(board),
                parse_mode=ParseMode.HTML,
                link_preview_options=NO_LINK_PREVIEW,
                reply_markup=keyboard,
                message_thread_id=topic_id,
                disable_notification=True,
            )
        where = ""
        if chat.is_forum:
            where = f" to topic {topic_id}" if topic_id else " to the General topic"
        self._report.ok(f"sent a board{where} with notifications disabled")
        try:
            with self._step("edit the board"):
                await self._bot.edit_message_text(
                    renderer.render_board(played_board),
                    chat.id,
                    message.message_id,
                    parse_mode=ParseMode.HTML,
                    link_preview_options=NO_LINK_PREVIEW,
                    reply_markup=keyboard,
                )
            self._report.ok("edited the board")
        finally:
            with self._step("delete the board (please delete it manually)"):
                await self._bot.delete_message(chat.id, message.message_id)
            self._report.ok("deleted the board")

    def _build_keyboard(self, renderer: Renderer, board: Board) -> InlineKeyboardMarkup | None:
        room_id = RoomId(ROOM + _INVALID_ID)
        miniapp_url = None
        if self._settings.public_url and self._bot.bot.has_main_web_app:
            miniapp_url = miniapp_link(self._bot.username, self._settings.signing_key, room_id)
        rows = build_board_keyboard(renderer, room_id, board, miniapp_url)
        return InlineKeyboardMarkup.de_json({"inline_keyboard": rows})

    @contextmanager
    def _step(self, action: str, fallback_remedy: str = _CHECK_NETWORK) -> Iterator[None]:
        """Catch a Bot API error in the block and report it with a suggested fix.

        ``fallback_remedy`` is suggested when there is no error response, such as after a timeout.

        Raises:
            _StepFailedError: If the call failed.
            ChatMigrated: If the group was upgraded to a supergroup and has a new ID.
        """
        try:
            yield
        except ChatMigrated:
            raise
        except TelegramError as error:
            self._report.problem(f"cannot {action}: {self._explain(error, fallback_remedy)}")
            raise _StepFailedError from None

    def _explain(self, error: TelegramError, fallback_remedy: str) -> str:
        """Return a description of a Bot API error and a suggested fix."""
        # Use the raw response body, because python-telegram-bot rewrites error descriptions.
        body = cast("AiohttpRequest", self._bot.request).last_error_body
        try:
            response = json.loads(body)
            status = response["error_code"]
            description = response["description"]
        except ValueError, KeyError:
            return f"no response from Telegram ({error.message}); {fallback_remedy}"
        return f'Telegram returned "{description}" ({status}); {_find_remedy(status, description)}'


def _find_remedy(status: int, description: str) -> str:
    if status >= 500:
        return "this is a Telegram server error, so try again in a few minutes"
    for fragment, remedy in _REMEDIES.items():
        if fragment in description.lower():
            return remedy
    return "this error is unexpected, so please report it with this output"


def _may_write(chat: ChatFullInfo, member: ChatMember) -> bool:
    """Return whether both the member and chat permissions let a non-admin send messages."""
    if is_muted(member):
        return False
    return chat.permissions is None or bool(chat.permissions.can_send_messages)


def _build_sample_boards() -> tuple[Board, Board]:
    """Return two boards for a dummy round: one before and one after the first guess."""
    theme = themes.THEMES["fruits"]
    size = rules.SIZES["classic"]  # has the largest keyboard
    drawn = rules.draw(theme, size, random.SystemRandom())
    board = Board(
        round_id=RoundId(ROUND + _INVALID_ID),
        number=0,
        size=size,
        keyboard=theme.emoji_of(drawn.keyboard),
        state="open",
        deadline_ms=time.time_ns() // 1_000_000 + _ROUND_MS,
        remaining_ms=_ROUND_MS,
        latest=(),
        guesses=0,
    )
    emoji_ids = drawn.secret[::-1]
    points = rules.count_points(drawn.secret, emoji_ids)
    guess = ScoredGuess(theme.emoji_of(emoji_ids), points, "Test", PlayerId(PLAYER + _INVALID_ID))
    return board, board._replace(best=guess, latest=(guess,), guesses=1)
