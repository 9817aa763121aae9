"""Keeps a game in the comments of the channel post under which players asked for it.

Comments are a thread of replies in the channel's discussion group:
https://core.telegram.org/api/discussion
"""

from typing import NoReturn

from telegram import Message
from telegram.constants import ChatType

from bot.commands import Command, Query
from bot.telegram import boards
from bot.telegram.inbound.senders import find_commented_post
from engine.game.messages import Reason, RefusedError
from engine.game.request_id import is_shown_outside_chat
from engine.service.admin import access
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.requests import Request


async def move_game_to_command(
    services: Services, request: Request, command: Command | Query, message: Message
) -> None:
    """Between rounds, ``/newgame`` chooses where the game is: in a post's comments, or not.

    Any other command can move it from the group into comments. A round stays where it began.
    ``message`` is the typed command, or the message whose button was pressed.

    Raises:
        RefusedError: the command asks for a board that can't be seen from these comments.
    """
    if message.chat.type != ChatType.SUPERGROUP:
        return
    redis = services.redis
    current_id = await boards.read_commented_post(redis, request.location)
    post_id = find_commented_post(message)
    is_discussion_group = post_id is not None or current_id is not None  # threads begin with posts
    if post_id is None and (is_discussion_group or command.moves_game):
        post_id = _find_possible_post(message)
    if post_id != current_id:
        if await access.is_ignored(services, request):
            return
        if await _has_open_round(services, request):
            if command.shows_board and post_id is not None and is_discussion_group:
                _refuse_other_post(request, current_id)
            return
        if current_id is not None and not command.moves_game:
            return
    if post_id is not None:
        await boards.record_comments(redis, request.location, post_id)
    elif current_id is not None:
        await boards.forget_comments(redis, request.location)


def _refuse_other_post(request: Request, round_post: int | None) -> NoReturn:
    if is_shown_outside_chat(request.request_id):  # a toast has no link, so it points to /board
        raise RefusedError(Reason.ROUND_RUNNING)
    raise RefusedError(Reason.OTHER_POST, thread=round_post or 0)


def _find_possible_post(message: Message) -> int | None:
    """Return the first message of a thread, if it may be a channel post.

    A reply to a comment looks like a reply to any other reply. The messenger finds out which it
    was when it replies to the first message. So outside of comments, the first board may quote the
    start of a thread. Under another post, a guess or ``/board`` may be answered only on the board.
    """
    replied = message.reply_to_message
    if message.chat.is_forum or (replied and replied.message_id == message.message_thread_id):
        return None
    return message.message_thread_id


async def _has_open_round(services: Services, request: Request) -> bool:
    room = await directory.read_room_at(services, request.location)
    return room is not None and await directory.read_open_round(services, room.id) is not None
