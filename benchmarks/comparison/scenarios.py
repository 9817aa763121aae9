"""The latency and crash scenarios. They test one bot at a time."""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import cycle
from typing import Final

from benchmarks.comparison.bots import RunningBot
from benchmarks.comparison.plan import Plan
from benchmarks.crowd import offer
from benchmarks.latency import (
    Latency,
    compute_percentile,
    detect_overload,
    select_since,
    wait_for_replies,
)
from benchmarks.players import INTERVAL_S, Group
from testbed.waiting import TIMEOUT_S

INVALID: Final = "invalid"
"""Replaces a result that was measured while the load generator was overloaded."""
NEVER_STORED: Final = "Crash: guesses never stored"
NEVER_REPLIED: Final = "Crash: guesses never replied to"
_FLOODERS: Final = 300
_COUNT_INTERVAL_S: Final = 0.5
_MIN_RATE_SHARE: Final = 0.98
"""The share of a flood rate that the load generator must reach."""


@dataclass(frozen=True, slots=True)
class FloodResult:
    """The quiet-room p95 latency during a flood of ``rate`` guesses per second."""

    rate: int
    p95: Latency
    stored_share: float

    def __str__(self) -> str:
        return f"{self.p95} ({self.stored_share:.0%})"


async def measure_quiet(bot: RunningBot, plan: Plan) -> dict[str, str]:
    groups = await bot.open_groups(plan.quiet_groups)
    return {"Quiet-room p95 latency, no flood": str(await _measure_p95(groups, plan) or INVALID)}


async def measure_flood(bot: RunningBot, plan: Plan, rate: int) -> FloodResult | None:
    """Flood one room. Return None if the load generator was overloaded or missed the rate."""
    bot.telegram.round_trip_ms = plan.flood_round_trip_ms
    timing = replace(plan, latency_warm_up_s=plan.flood_warm_up_s)
    flooded, *quiet = await bot.open_groups(1 + plan.quiet_groups)

    async def flood() -> float:
        await _flood(flooded, timing, rate)
        deadline_s = time.monotonic() + plan.grace_s
        while time.monotonic() < deadline_s:  # wait_until could overshoot, and inflate the share
            remaining_s = deadline_s - time.monotonic()
            await asyncio.sleep(min(remaining_s, _COUNT_INTERVAL_S))
            sent_count = sum(len(group.guesses) for group in (flooded, *quiet))
            if bot.count_stored_guesses() == sent_count:
                return 1.0
        stored_quiet = sum(guess.replied.is_set() for group in quiet for guess in group.guesses)
        return (bot.count_stored_guesses() - stored_quiet) / len(flooded.guesses)

    p95, share = await asyncio.gather(_measure_p95(quiet, timing), flood())
    sent = flooded.guesses
    reached_rate = len(sent) / (sent[-1].sent_s - sent[0].sent_s)
    if p95 is None or reached_rate < _MIN_RATE_SHARE * rate:
        return None
    return FloodResult(rate, p95, share)


async def measure_stall(bot: RunningBot, plan: Plan) -> dict[str, str]:
    """Block the database during a flood, and time the quiet-room guesses sent afterwards."""
    flooded, *quiet = await bot.open_groups(1 + plan.quiet_groups)
    # The guesses sent before and during the stall count as the warm-up.
    warm_up_s = plan.latency_warm_up_s + plan.stall_s
    timing = replace(plan, latency_warm_up_s=warm_up_s, latency_measure_s=plan.after_stall_s)

    async def stall() -> None:
        await asyncio.sleep(plan.latency_warm_up_s)
        await bot.block_database(plan.stall_s)

    flooding = _flood(flooded, timing, plan.stall_rate)
    p95, _, _ = await asyncio.gather(_measure_p95(quiet, timing), flooding, stall())
    return {"Quiet-room p95 latency after a database stall": str(p95 or INVALID)}


async def measure_crash(bot: RunningBot, plan: Plan) -> dict[str, str]:
    """Kill the bot as soon as it has acknowledged a burst of guesses, and restart it.

    This is the worst moment for a crash, because Telegram won't deliver those updates again. Each
    group sends only one guess, so that a later reply can't hide a missing one.
    """
    probe, *groups = await bot.open_groups(1 + plan.quiet_groups)
    await wait_for_replies([await probe.type_guess()])
    await asyncio.sleep(plan.grace_s)  # start from an idle bot
    stored_before = bot.count_stored_guesses()
    burst = await asyncio.gather(*(group.type_guess() for group in groups))
    await bot.telegram.updates.wait_until_acknowledged()
    bot.kill_and_restart()
    new_guess = await probe.type_guess()
    await new_guess.replied.wait()
    # The plain bot never retries, so a longer timeout wouldn't change its result.
    deadline_s = time.monotonic() + (plan.grace_s if bot.is_plain else TIMEOUT_S)
    traffic = [new_guess]
    while time.monotonic() < deadline_s and any(guess.replied_s is None for guess in burst):
        # taskiq reclaims abandoned jobs only when a new job arrives.
        traffic.append(await probe.type_guess())
        await wait_for_replies(burst, timeout_s=1)
    await wait_for_replies(traffic)
    stored = bot.count_stored_guesses() - stored_before
    return {
        NEVER_STORED: str(len([*burst, *traffic]) - stored),
        NEVER_REPLIED: str(sum(guess.replied_s is None for guess in burst)),
        "Crash: time until a new guess gets a reply": f"{new_guess.latency_s:.1f} s",
    }


async def _flood(group: Group, plan: Plan, rate: int) -> None:
    group.chat.on_text = lambda _: None  # matching these replies would overload the generator
    flooders = cycle([group.chat.telegram.user("Flooder") for _ in range(_FLOODERS)])
    duration_s = plan.latency_warm_up_s + plan.latency_measure_s
    await offer(lambda: group.type_guess(next(flooders)), rate, duration_s)


async def _measure_p95(groups: Sequence[Group], plan: Plan) -> Latency | None:
    """Send guesses on a fixed schedule, so that a slow bot receives the same load as a fast one."""
    rotation = cycle(groups)
    measured_from_s = time.monotonic() + plan.latency_warm_up_s
    duration_s = plan.latency_warm_up_s + plan.latency_measure_s
    is_overloaded = await detect_overload(
        offer(lambda: next(rotation).type_guess(), len(groups) / INTERVAL_S, duration_s)
    )
    guesses = select_since(measured_from_s, (group.guesses for group in groups))
    await wait_for_replies(guesses, plan.grace_s)
    return None if is_overloaded else compute_percentile(guesses, 95)
