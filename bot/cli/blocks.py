"""The ``block`` and ``unblock`` commands."""

import re
from typing import Annotated, Final

import typer

from bot.cli.servers import find_operator, parse_room, run_on_servers, suggest_search
from bot.errors import ExitCode, ProgramError
from bot.texts.operators import format_title
from engine.game.model import ChatLocation
from engine.service.core.context import Services
from engine.service.operators import blocks, status

_CHAT_ID: Final = re.compile(r"-?[1-9][0-9]{0,17}")

Group = Annotated[
    str, typer.Argument(metavar="ROOM|CHAT", help="A room ID, or the chat ID of a group.")
]


def block(
    group: Group,
    *,
    yes: Annotated[bool, typer.Option("--yes", help="Skip the confirmation prompt.")] = False,
) -> None:
    """Make the bot leave a group and ignore its updates. No game data is deleted.

    This applies to all topics. If somebody adds the bot back, it leaves again.
    """
    location = run_on_servers(lambda services: _find_group(services, group))
    name = _describe_group(location)
    if not yes:
        typer.confirm(f"Leave {name}, and ignore it until it is unblocked?", abort=True)
    if _set_block(location, is_blocked=True):
        typer.echo(f"Blocked {name}. To undo this, run `codemojex unblock {location.tg_chat_id}`.")
    else:
        typer.echo(f"Nothing changed: {name} is already blocked.")


def unblock(group: Group) -> None:
    """Allow a blocked group to add the bot again."""
    location = run_on_servers(lambda services: _find_group(services, group))
    name = _describe_group(location)
    blocked = run_on_servers(blocks.read_blocked_groups)
    if location.tg_chat_id in blocked and _set_block(location, is_blocked=False):
        typer.echo(f"Unblocked {name}. A member must add the bot again.")
    else:
        typer.echo(f"Nothing changed: {name} is not blocked.")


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
    if not _CHAT_ID.fullmatch(text):
        room = await status.get_room(services, parse_room(text))
    elif found := await blocks.find_room_of_chat(services, int(text)):
        room = found
    elif int(text) < 0:
        return ChatLocation(int(text), title="unknown group")
    else:
        raise ProgramError(
            f"{text} is not a group, whose chat ID is negative. To stop a private chat, use "
            f"`codemojex pause ROOM`; {suggest_search(text)}",
            ExitCode.USAGE,
        )
    if room.is_private:
        raise ProgramError(
            f"a bot can't leave a private chat; to stop this one, run `codemojex pause {room.id}`",
            ExitCode.USAGE,
        )
    return room.location


def _describe_group(location: ChatLocation) -> str:
    return f"{format_title(location.title)} (chat {location.tg_chat_id})"
