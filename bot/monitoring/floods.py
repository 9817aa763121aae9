"""Tells the operator which room sends the most updates, and how to limit it."""

from typing import Final

from bot.texts.names import prevent_links
from bot.texts.operators import format_rates, format_source, format_time
from engine.service.core.context import Services
from engine.service.core.telemetry.traffic import Traffic
from engine.service.operators import floods

_LIMITS: Final = "--ceiling 2 --cap 500 --player-cap 10"
"""The limits that docs/runbook.md recommends."""


async def describe_biggest(services: Services, since_ms: int) -> str:
    """Describe the biggest flood since a Unix time, or return "" if there was none."""
    flood = await floods.read_biggest(services, since_ms)
    if flood is None:
        return ""
    lines = [
        f"Biggest flood: {prevent_links(format_source(flood))}.",
        f"It sent {format_rates(flood.traffic)} at {format_time(flood.at_ms)}.",
        *_advise(flood),
    ]
    return "\n".join(lines)


async def describe_busiest(services: Services, traffic: Traffic) -> str:
    """Describe the busiest room while polling is behind, or return "" if there is no traffic."""
    if not traffic.updates.total():
        return ""
    ((busiest, rate),) = traffic.updates.most_common(1)
    flood = await floods.measure(services, traffic, busiest)
    share = rate / traffic.updates.total()
    lines = [
        f"Busiest room: {prevent_links(format_source(flood))}.",
        f"It sends {format_rates(flood.traffic)}, which is {share:.0%} of all updates.",
    ]
    if share <= 1 / 2:  # a limit would punish a room without helping the others
        return "\n".join(lines)
    lines += _advise(flood)
    if flood.room_id and flood.tg_chat_id and not flood.is_blocked:
        lines.append("If polling stays behind, block the group:")
        lines.append(f"codemojex block {flood.tg_chat_id}")
    return "\n".join(lines)


def _advise(flood: floods.Flood) -> list[str]:
    """List the lines of advice. A command has its own line, so that it is easy to copy."""
    if flood.room_id is None and flood.tg_chat_id is not None:
        return ["To block the whole group:", f"codemojex block {flood.tg_chat_id}"]
    if flood.room_id is None:
        return []
    if flood.is_blocked:
        return ["The group is blocked."]
    return ["To limit it:", f"codemojex set {flood.room_id} {_LIMITS}"]
