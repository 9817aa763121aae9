"""Finds the room that a command refers to, by room ID or Telegram chat ID."""

import re
import shlex
from typing import Any, Final

import typer

from bot.errors import ExitCode, ProgramError
from bot.texts.operators import format_title
from engine.game.model import ChatLocation, Room
from engine.game.operations import list_group_ids
from engine.ids import ROOM, BadId, RoomId, check
from engine.service.core.context import Services
from engine.service.operators import status

CHAT_ID: Final = re.compile(r"-?[1-9][0-9]{0,17}")
_MAX_LISTED: Final = 20


def parse_target(text: str) -> str:
    """Validate a room ID or chat ID from the command line.

    Raises:
        ProgramError: If the text is neither, for example a chat title.
    """
    if CHAT_ID.fullmatch(text):
        return text
    try:
        return check(text, kind=ROOM)
    except BadId:
        raise ProgramError(
            f"{text!r} is not a room ID or chat ID; {suggest_search(text)}", ExitCode.USAGE
        ) from None


ROOM_ARGUMENT: Any = typer.Argument(
    metavar="ROOM|CHAT",
    parser=parse_target,
    help="A room ID, as shown by `codemojex rooms`, or a chat ID.",
)


async def find_room_id(services: Services, target: str) -> RoomId:
    """Return the room for a result of ``parse_target``. A room ID is not looked up.

    Raises:
        ProgramError: If a chat has no room, or several.
    """
    if not CHAT_ID.fullmatch(target):
        return RoomId(target)
    rooms = await find_rooms_of_chat(services, int(target))
    if len(rooms) == 1:
        return rooms[0].id
    if not rooms:
        raise ProgramError(f"chat {target} has no room; {suggest_search('TITLE')}", ExitCode.USAGE)
    topics = [f"{room.id} (topic {room.thread_id or 'General'})" for room in rooms[:_MAX_LISTED]]
    raise ProgramError(
        f"chat {target} is a forum with {len(rooms):,} rooms, so use a room ID: "
        f"{', '.join(topics)}; `codemojex rooms --search {target}` shows the busiest",
        ExitCode.USAGE,
    )


async def find_rooms_of_chat(services: Services, tg_chat_id: int) -> list[Room]:
    """List the rooms for a chat ID, oldest first.

    Raises:
        ProgramError: If the chat is unknown, but a group has this ID with ``-`` or ``-100``.
    """
    if rooms := await status.list_rooms_of_chat(services, tg_chat_id):
        return rooms
    for tg_group_id in list_group_ids(tg_chat_id):
        if similar := await status.list_rooms_of_chat(services, tg_group_id):
            group = describe_group(similar[0].location)
            raise ProgramError(f"unknown chat {tg_chat_id}; did you mean {group}?", ExitCode.USAGE)
    return []


def describe_group(location: ChatLocation) -> str:
    title = location.title.removesuffix(f" {location.tg_chat_id}")  # an unknown group has it
    return f"{format_title(title)} (chat {location.tg_chat_id})"


def suggest_search(text: str) -> str:
    """Return a hint with the shell command that searches the rooms for ``text``."""
    return f"to find a room ID, run `codemojex rooms --search {shlex.quote(text)}`"
