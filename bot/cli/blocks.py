"""The ``block`` and ``unblock`` commands."""

from typing import Annotated, Final

import typer

from bot.cli import targets
from bot.cli.servers import find_operator, run_on_servers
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
    location = run_on_servers(_find_group, group)
    name = targets.describe_group(location)
    if not yes:
        typer.confirm(f"Block {name}? The bot will ignore it, and may leave it.", abort=True)
    if run_on_servers(blocks.set_block, find_operator(), location, is_blocked=True):
        typer.echo(f"Blocked {name}. To undo this, run `codemojex unblock {location.tg_chat_id}`.")
    else:
        typer.echo(f"Nothing changed: {name} is already blocked.")


def unblock(group: Group) -> None:
    """Allow a blocked group to play again."""
    run_on_servers(_unblock, group)


async def _unblock(services: Services, group: str) -> None:
    location = await _find_group(services, group)
    name = targets.describe_group(location)
    blocked = await blocks.read_blocked_groups(services)
    is_blocked = location.tg_chat_id in blocked
    if is_blocked and await blocks.set_block(services, find_operator(), location, is_blocked=False):
        typer.echo(f"Unblocked {name}. If the bot has left, a member must add it again.")
        return
    typer.echo(f"Nothing changed: {name} is not blocked.")
    if blocked:  # it may have become a supergroup, which has a new chat ID
        room_ids = await list_matching_rooms(services, RoomFilter(kind="blocked"), _MAX_LISTED)
        rooms = await read_rooms(services, room_ids)
        names = {targets.describe_group(room.location) for room in rooms.values()}
        typer.echo("\n".join(["Blocked groups:", *sorted(names)]))


async def _find_group(services: Services, text: str) -> ChatLocation:
    """Return the location for a room ID or chat ID. A group doesn't need to have a room.

    Raises:
        ProgramError: If the text is no such ID, or refers to a private chat.
        UnknownRoomError: If the room does not exist.
    """
    if not targets.CHAT_ID.fullmatch(text):
        room = await status.get_room(services, RoomId(targets.parse_target(text)))
    elif found := await targets.find_rooms_of_chat(services, int(text)):
        room = found[0]
    elif int(text) < 0:
        return ChatLocation(int(text), title=blocks.UNKNOWN_TITLE)
    else:
        raise ProgramError(
            f"{text} is not a group, whose chat ID is negative. To stop a private chat, use "
            f"`codemojex pause ROOM`; {targets.suggest_search(text)}",
            ExitCode.USAGE,
        )
    if room.is_private:
        raise ProgramError(
            f"a private chat can't be blocked; to stop this one, run `codemojex pause {room.id}`",
            ExitCode.USAGE,
        )
    return room.location
