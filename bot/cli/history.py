"""The ``history`` command, which prints the audit log of operator actions."""

from dataclasses import asdict
from typing import Annotated, Final

from bot.cli.servers import AsJson, print_result, run_on_servers
from bot.cli.targets import CHAT_ID, ROOM_ARGUMENT, find_room_id
from bot.texts.operators import format_time, format_values
from engine.game.operations import HistoryEntry, name_chat
from engine.service.core.context import Services
from engine.service.operators.status import list_rooms_of_chat, read_history

_MAX_ROWS: Final = 100


def history(
    target: Annotated[str | None, ROOM_ARGUMENT] = None, *, as_json: AsJson = False
) -> None:
    """Show the last 100 operator actions, optionally filtered by room."""
    entries = run_on_servers(_read, target)
    entries.reverse()
    data = [asdict(entry) for entry in entries]
    lines = [_format_entry(entry) for entry in entries]
    print_result(data, lines or ["No operator actions recorded."], as_json=as_json)


async def _read(services: Services, target: str | None) -> list[HistoryEntry]:
    if target is None:
        return await read_history(services, _MAX_ROWS)
    if CHAT_ID.fullmatch(target) and not await list_rooms_of_chat(services, int(target)):
        entries = await read_history(services, _MAX_ROWS, name_chat(int(target)))
        if entries:  # the group was blocked and unblocked, but has never played
            return entries
    return await read_history(services, _MAX_ROWS, await find_room_id(services, target))


def _format_entry(entry: HistoryEntry) -> str:
    action = entry.action
    operator = f"{entry.operator.name} ({entry.operator.tool})"
    command = f"{action.verb} {action.target}"
    if action.player is not None:
        command += f" {action.player}"
    change = f"{format_values(action.before)} -> {format_values(action.after)}"
    return f"{format_time(entry.at_ms)}  {operator}  {command}  {change}"
