"""The ``block`` and ``unblock`` commands."""

from typing import Annotated, Final

import typer

from bot.cli.servers import find_operator, run_on_servers
from bot.cli.targets import (
    CHAT_ID,
    describe_group,
    find_rooms_of_chat,
    parse_target,
    suggest_search,
)
from bot.errors import ExitCode, ProgramError
from engine.game.model import ChatLocation
from engine.game.operations import RoomFilter
from engine.ids import RoomId
from engine.service.core.context import Services
from engine.service.core.directory import read_rooms
from engine.service.operators import blocks, status
from engine.service.operators.overview import list_matching_rooms

_MAX_LISTED: Final = 100

Group = Annotated[
    str, typer.Argument(metavar="ROOM|CHAT", help="A room ID, or the chat ID of a group.")
]


def block(
    group: Group,
    *,
    yes: Annotated[bool, typer.Option("--yes", help="Skip the confirmation prompt.")] = False,
) -> None:
    """Make the bot ignore a group, including all its topics. No game data is deleted.

    The bot may also leave the group. Adding it back doesn't lift the block.
    """
    location = run_on_servers(lambda services: _find_group(services, group))
    name = describe_group(location)
    if not yes:
        typer.confirm(f"Block {name}? The bot will ignore it, and may leave it.", abort=True)
    if _set_block(location, is_blocked=True):
        typer.echo(f"Blocked {name}. To undo this, run `codemojex unblock {location.tg_chat_id}`.")
    else:
        typer.echo(f"Nothing changed: {name} is already blocked.")


def unblock(group: Group) -> None:
    """Allow a blocked group to play again."""
    location = run_on_servers(lambda services: _find_group(services, group))
    name = describe_group(location)
    blocked = run_on_servers(blocks.read_blocked_groups)
    if location.tg_chat_id in blocked and _set_block(location, is_blocked=False):
        typer.echo(f"Unblocked {name}. If the bot has left, a member must add it again.")
    else:
        typer.echo(f"Nothing changed: {name} is not blocked.")
        if blocked:  # it may have become a supergroup, which has a new chat ID
            typer.echo("\n".join(["Blocked groups:", *run_on_servers(_describe_blocked)]))


async def _describe_blocked(services: Services) -> list[str]:
    room_ids = await list_matching_rooms(services, RoomFilter(kind="blocked"), _MAX_LISTED)
    rooms = await read_rooms(services, room_ids)
    return sorted({describe_group(room.location) for room in rooms.values()})


def _set_block(location: ChatLocation, *, is_blocked: bool) -> bool:
    operator = find_operator()
    return run_on_servers(
        lambda services: blocks.set_block(services, operator, location, is_blocked=is_blocked)
    )


async def _find_group(services: Services, text: str) -> ChatLocation:
    """Return the location for a room ID or chat ID. A group doesn't need to have a room.

    Raises:
        ProgramError: If the text is no such ID, or refers to a private chat.
        UnknownRoomError: If the room does not exist.
    """
    if not CHAT_ID.fullmatch(text):
        room = await status.get_room(services, RoomId(parse_target(text)))
    elif found := await find_rooms_of_chat(services, int(text)):
        room = found[0]
    elif int(text) < 0:
        return ChatLocation(int(text), title=blocks.UNKNOWN_TITLE)
    else:
        raise ProgramError(
            f"{text} is not a group, whose chat ID is negative. To stop a private chat, use "
            f"`codemojex pause ROOM`; {suggest_search(text)}",
            ExitCode.USAGE,
        )
    if room.is_private:
        raise ProgramError(
            f"a private chat can't be blocked; to stop this one, run `codemojex pause {room.id}`",
            ExitCode.USAGE,
        )
    return room.location
