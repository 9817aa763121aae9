"""Formats values for the CLI and the console."""

from datetime import UTC, datetime

from bot.texts.names import keep_visible
from bot.texts.render import Renderer
from engine.game.operations import PRIVATE_CHAT_TITLE, Values
from engine.service.core.queues.limits import estimate_throttled_rate
from engine.service.operators.activity import Activity, Totals
from engine.service.operators.floods import Flood
from engine.service.operators.overview import StrayTraffic
from engine.service.operators.status import Rates


def format_title(title: str, thread_id: int = 0) -> str:
    """Name a room by its whole chat title, made safe for a terminal, and its forum topic."""
    name = keep_visible(title) if title else PRIVATE_CHAT_TITLE
    return (name or "untitled chat") + format_topic(thread_id)


def format_topic(thread_id: int) -> str:
    """Return what follows the title of a room in a forum topic, or an empty string."""
    return f" (topic {thread_id})" if thread_id else ""


def describe_jobs(guesses: int, updates: int) -> str:
    """Format the size of a drain, such as ``1 guess`` or ``0 guesses and 4,700 updates``."""
    text = format_count(guesses, "guess", "guesses")
    if updates:
        return f"{text} and {format_count(updates, 'update', 'updates')}"
    return text


def describe_stray(stray: StrayTraffic) -> str:
    """Describe the traffic of a group outside its rooms."""
    title = f" (\u2068{format_title(stray.title)}\u2069)" if stray.title else ""
    return (
        f"{'Blocked chat' if stray.is_blocked else 'Chat'} {stray.tg_chat_id}{title} sends "
        f"{format_rates(stray.traffic)} that belong to no room."
    )


def format_rates(rates: Rates) -> str:
    """Format traffic, such as ``6,000 updates/min (1,200 dropped)``."""
    return f"{rates.updates_per_minute:,} updates/min ({rates.dropped_per_minute:,} dropped)"


def format_source(flood: Flood) -> str:
    """Name the room or chat that a flood came from, without identifying a private chat."""
    if flood.tg_chat_id is None:
        return f"a private chat, {flood.room_id}" if flood.room_id else "a private chat"
    if flood.room_id is None:
        return f"chat {flood.tg_chat_id}, outside any room"
    title = format_title(flood.title)
    return f"“\u2068{title}\u2069”{format_topic(flood.thread_id)}, {flood.room_id}"


def describe_throttle(ceiling: int) -> str:
    """Say to which rate a ceiling throttles a room, or return an empty string if it doesn't."""
    rate = estimate_throttled_rate(ceiling)
    if rate is None:
        return ""
    return f"A ceiling of {ceiling} throttles a room to about {rate} guesses per second."


def format_age(age_ms: int) -> str:
    """Format a duration, such as ``40 s`` or ``120 ms``."""
    if age_ms < 1_000:
        return f"{age_ms} ms"
    return Renderer().render_duration(age_ms)


def format_time(at_ms: int) -> str:
    """Format a Unix time like ``2026-01-31 09:05:00 UTC``."""
    return datetime.fromtimestamp(at_ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def format_minute(at_ms: int) -> str:
    """Format a Unix time within a week of now, like ``Fri 20:00 UTC``."""
    return datetime.fromtimestamp(at_ms / 1_000, UTC).strftime("%a %H:%M UTC")


def format_count(count: int, singular: str, plural: str) -> str:
    """Format a count with its English noun, like ``1 room`` or ``1,200 rooms``."""
    return f"{count:,} {singular if count == 1 else plural}"


def describe_activity(activity: Activity) -> str:
    """Summarize activity in two lines: the last 24 hours and the last 7 days."""
    day, week = describe_totals(activity.last_24_hours), describe_totals(activity.last_7_days)
    return f"Played in the last 24 hours: {day}.\nPlayed in the last 7 days: {week}."


def describe_totals(totals: Totals) -> str:
    """Format totals, such as ``3 groups, 20 players, 1 round, 14 daily puzzles``."""
    counts = [
        format_count(totals.groups, "group", "groups"),
        format_count(totals.players, "player", "players"),
        format_count(totals.rounds, "round", "rounds"),
        format_count(totals.dailies, "daily puzzle", "daily puzzles"),
    ]
    return ", ".join(counts)


def format_values(values: Values) -> str:
    """Format name-value pairs, such as ``ceiling: 2, plan: none``."""
    return ", ".join(f"{name}: {_format_value(value)}" for name, value in values.items())


def _format_value(value: int | str | None) -> str:
    if value is None:
        return "none"
    if isinstance(value, bool):
        return "yes" if value else "no"
    return str(value)
