"""The ``history`` command, which prints the audit log of operator actions."""

from dataclasses import asdict
from typing import Annotated, Final

from bot.cli.servers import AsJson, print_result, run_on_servers
from bot.cli.targets import ROOM_ARGUMENT, find_room_id
from bot.texts.operators import format_time, format_values
from engine.game.operations import HistoryEntry
from engine.service.core.context import Services
from engine.service.operators.status import read_history

_MAX_ROWS: Final = 100


def history(
    target: Annotated[str | None, ROOM_ARGUMENT] = None, *, as_json: AsJson = False
) -> None:
    """Show the last 100 operator actions, optionally filtered by room."""

    async def read(services: Services) -> list[HistoryEntry]:
        room_id = await find_room_id(services, target) if target else None
        return await read_history(services, _MAX_ROWS, room_id)

    entries = run_on_servers(read)
    entries.reverse()
    data = [asdict(entry) for entry in entries]
    lines = [_format_entry(entry) for entry in entries]
    print_result(data, lines or ["No operator actions recorded."], as_json=as_json)


def _format_entry(entry: HistoryEntry) -> str:
    action = entry.action
    operator = f"{entry.operator.name} ({entry.operator.tool})"
    command = f"{action.verb} {action.target}"
    if action.player is not None:
        command += f" {action.player}"
    change = f"{format_values(action.before)} -> {format_values(action.after)}"
    return f"{format_time(entry.at_ms)}  {operator}  {command}  {change}"
