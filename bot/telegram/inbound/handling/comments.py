"""Support for playing in the comments of a channel post.

Telegram implements comments as a reply thread in the discussion group linked to the channel:
https://core.telegram.org/api/discussion
"""

from typing import NoReturn

from telegram import Message
from telegram.constants import ChatType

from bot.commands.table import Command, Query
from engine.game.messages import Reason, RejectedError
from engine.game.request_id import is_typed
from engine.service.admin import access
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.requests import Request
from engine.service.play.rounds import catch_up


async def move_game_to_command(
    services: Services, request: Request, command: Command | Query, message: Message
) -> None:
    """Move the game to the comment thread or main chat where a command was sent, if allowed.

    The game only moves between rounds. ``/newgame`` can move it in either direction, while other
    commands can only move it from the main chat into a comment thread. ``message`` is the typed
    command, or the message whose button was pressed.

    Raises:
        RejectedError: If the command asks for the board from a comment thread, but the round is
            running elsewhere.
    """
    if message.chat.type != ChatType.SUPERGROUP:
        return
    room = await directory.read_room_at(services, request.location)
    game_post_id = room.channel_post_id if room else None
    known_post_id = _find_known_post(message, is_discussion_group=game_post_id is not None)
    asked_post_id = known_post_id
    if known_post_id is None and command.moves_game:
        asked_post_id = _find_possible_post(message)
    if asked_post_id == game_post_id:
        return
    if await access.is_ignored(services, request):
        return
    if command.moves_game:  # an earlier guess or the deadline may end the round
        await catch_up(services, request)
    if await directory.read_open_round(services, request.location):
        if command.shows_board and known_post_id is not None:
            _reject_other_post(request, game_post_id)
        return
    if command.moves_game or game_post_id is None:
        await directory.save_channel_post(services, request.location, asked_post_id)


def _reject_other_post(request: Request, round_post_id: int | None) -> NoReturn:
    if not is_typed(request.request_id):  # toasts can't contain links, so suggest /board
        raise RejectedError(Reason.ROUND_RUNNING)
    raise RejectedError(Reason.OTHER_POST, thread_id=round_post_id or 0)


def _find_known_post(message: Message, *, is_discussion_group: bool) -> int | None:
    """Return the ID of the channel post that a message comments on, or None.

    In a known discussion group, reply threads are assumed to start with a channel post.
    """
    replied = message.reply_to_message
    if replied and replied.is_automatic_forward:
        return replied.message_id
    return _find_possible_post(message) if is_discussion_group else None


def _find_possible_post(message: Message) -> int | None:
    """Return the ID of the first message in the reply thread if it could be a channel post.

    A reply to a comment is indistinguishable from any other nested reply. ``TelegramMessenger``
    only learns which it was when it replies to that first message. As a result, in an ordinary
    thread the first board may quote the start of the thread. And a guess or ``/board`` sent under a
    different post may update the board without getting a reply in its own thread.
    """
    replied = message.reply_to_message
    if message.chat.is_forum or (replied and replied.message_id == message.message_thread_id):
        return None
    return message.message_thread_id
