"""Parses and resolves per-room limits. ``queue_sync.py`` copies them to the queues."""

import re
from typing import Final, NamedTuple

from engine.game.model import LIMITS, Limits, Room

SCORING_BATCH: Final = 96
"""Maximum guesses per scoring batch. Also the maximum ceiling for a room.

Smaller batches let a flooded room fall behind, and larger ones increase quiet-room latency.
"""
DEFAULT_CEILING: Final = 48
"""The default for the most guesses of one room that are being scored at a time.

Other rooms may have to wait for the transaction that scores them. Half a batch nearly halves that
delay, and costs little throughput. See docs/isolation.md#concurrency-limits.
"""
_THROTTLED_BATCHES_PER_S: Final = 10
"""The measured pace of a throttled room. See docs/isolation.md#concurrency-limits."""
SCORING_JOBS_PER_CYCLE: Final = 2 * SCORING_BATCH
"""Guesses per round-robin cycle. A cycle spans two batches, each with half of the rooms."""


class BadLimitError(Exception):
    """Raised for an invalid limit value. The message lists the accepted values."""

    def __init__(self, text: str) -> None:
        super().__init__(
            f"{text!a} is not a valid limit; use 1 to 1000000, or 'none' for the default"
        )


def parse_limit(text: str) -> int | None:
    """Parse a limit. ``none`` returns None, which means the default.

    Raises:
        BadLimitError: If the text is neither ``none`` nor a number from 1 to 1,000,000.
    """
    if text == "none":
        return None
    if not re.fullmatch("[0-9]{1,7}", text) or not 1 <= int(text) <= 1_000_000:
        raise BadLimitError(text)
    return int(text)


class EffectiveLimit(NamedTuple):
    """The effective value of a limit and its source (room, plan or default)."""

    value: int
    source: str


def find_room_limits(room: Room, defaults: Limits) -> dict[str, EffectiveLimit]:
    """Return the effective limits by name. Room settings override the plan, then the defaults."""
    sources = {"room": room.own_limits, f"plan {room.plan}": room.plan_limits, "default": defaults}
    return find_effective_limits(sources)


def find_effective_limits(sources: dict[str, Limits]) -> dict[str, EffectiveLimit]:
    """Return each limit from the first source that sets it.

    The default ceiling is multiplied by the weight, and all ceilings are capped at
    ``SCORING_BATCH``.
    """
    found: dict[str, EffectiveLimit] = {}
    for name in LIMITS:
        for source, limits in sources.items():
            value = getattr(limits, name)
            if value is not None:
                found.setdefault(name, EffectiveLimit(value, source))
    found["ceiling"] = _adjust_ceiling(found["ceiling"], found["weight"].value)
    return found


def _adjust_ceiling(ceiling: EffectiveLimit, weight: int) -> EffectiveLimit:
    value, source = ceiling
    if value > SCORING_BATCH:
        return EffectiveLimit(SCORING_BATCH, f"{source}; {explain_high_ceiling(value)}")
    if source == "default" and value < SCORING_BATCH and weight > 1:
        return EffectiveLimit(min(value * weight, SCORING_BATCH), "default times weight")
    return ceiling


def explain_high_ceiling(ceiling: int) -> str:
    """Return a note explaining that the ceiling is capped at ``SCORING_BATCH``."""
    return f"{ceiling} is capped at {SCORING_BATCH}, the maximum batch size"


def find_ceiling(limits: Limits, default: int) -> int:
    """Return the ceiling that the queue enforces for a room with these limits.

    The default is scaled by the weight. Otherwise a low ceiling would give every room the same
    batch size, and weights would have no effect.
    """
    return limits.ceiling or default * (limits.weight or 1)


def estimate_throttled_rate(ceiling: int) -> int | None:
    """Estimate the guesses per second that a ceiling allows, or None if it doesn't throttle."""
    return ceiling * _THROTTLED_BATCHES_PER_S if ceiling < DEFAULT_CEILING else None


def is_throttled(ceiling: int, guess_count: int) -> bool:
    """Return whether a room's queued and in-flight guesses fill a lowered ceiling."""
    return ceiling < DEFAULT_CEILING and guess_count >= ceiling
