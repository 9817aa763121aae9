"""The latency and crash scenarios. They test one bot at a time, and return table cells by row."""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import replace
from itertools import cycle
from typing import Final

from benchmarks.comparison.bots import RunningBot
from benchmarks.comparison.plan import Plan
from benchmarks.crowd import offer
from benchmarks.latency import compute_percentile, detect_overload, select_since, wait_for_replies
from benchmarks.players import INTERVAL_S, Group
from testbed.waiting import TIMEOUT_S

INVALID: Final = "invalid"
"""Replaces a result that was measured while the load generator was overloaded."""
NEVER_STORED: Final = "Crash: guesses never stored"
NEVER_REPLIED: Final = "Crash: guesses never replied to"
_FLOODERS: Final = 300


async def measure_quiet(bot: RunningBot, plan: Plan) -> dict[str, str]:
    groups = await bot.open_groups(plan.quiet_groups)
    return {"Quiet-room p95 latency, no flood": await _measure_p95(groups, plan)}


async def measure_flood(
    bot: RunningBot, plan: Plan, rate: int, *, rooms: int = 1, accounts: int = _FLOODERS
) -> dict[str, str]:
    """Flood some rooms, and measure the latency in the others and the share that is stored."""
    flooded = await bot.open_groups(rooms)
    quiet = await bot.open_groups(plan.quiet_groups)
    stored_before = bot.count_stored_guesses()

    async def flood() -> float:
        await _flood(flooded, plan, rate, accounts)
        await asyncio.sleep(plan.grace_s)
        stored_quiet = sum(guess.replied.is_set() for group in quiet for guess in group.guesses)
        sent = sum(len(group.guesses) for group in flooded)
        return (bot.count_stored_guesses() - stored_before - stored_quiet) / sent

    p95, share = await asyncio.gather(_measure_p95(quiet, plan), flood())
    title = f"Quiet-room p95 latency (share stored), flood of {rate:,} guesses/s"
    if rooms > 1:
        title += f" in {rooms} rooms"
    return {title: INVALID if p95 == INVALID else f"{p95} ({share:.0%})"}


async def measure_overload(bot: RunningBot, plan: Plan) -> dict[str, str]:
    """Flood many rooms over a short round trip, so that the CPU is the bottleneck."""
    bot.telegram.round_trip_ms = plan.overload_round_trip_ms
    timing = replace(plan, latency_warm_up_s=plan.overload_warm_up_s)
    rate = plan.overload_rate
    return await measure_flood(bot, timing, rate, rooms=plan.overload_rooms, accounts=rate)


async def measure_stall(bot: RunningBot, plan: Plan) -> dict[str, str]:
    """Block the database during a flood, and time the quiet-room guesses sent afterwards."""
    flooded, *quiet = await bot.open_groups(1 + plan.quiet_groups)
    # The guesses sent before and during the stall count as the warm-up.
    warm_up_s = plan.latency_warm_up_s + plan.stall_s
    timing = replace(plan, latency_warm_up_s=warm_up_s, latency_measure_s=plan.after_stall_s)

    async def stall() -> None:
        await asyncio.sleep(plan.latency_warm_up_s)
        await bot.block_database(plan.stall_s)

    flooding = _flood([flooded], timing, plan.stall_rate, _FLOODERS)
    p95, _, _ = await asyncio.gather(_measure_p95(quiet, timing), flooding, stall())
    return {"Quiet-room p95 latency after a database stall": p95}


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


async def _flood(groups: Sequence[Group], plan: Plan, rate: int, accounts: int) -> None:
    for group in groups:
        group.chat.on_text = lambda _: None  # matching these replies would overload the generator
    users = [groups[0].chat.telegram.user("Flooder") for _ in range(accounts)]
    flooders = cycle(zip(cycle(groups), users))

    async def send() -> None:
        group, user = next(flooders)
        await group.type_guess(user)

    await offer(send, rate, plan.latency_warm_up_s + plan.latency_measure_s)


async def _measure_p95(groups: Sequence[Group], plan: Plan) -> str:
    """Send guesses on a fixed schedule, so that a slow bot receives the same load as a fast one."""
    rotation = cycle(groups)
    measured_from_s = time.monotonic() + plan.latency_warm_up_s
    duration_s = plan.latency_warm_up_s + plan.latency_measure_s
    is_overloaded = await detect_overload(
        offer(lambda: next(rotation).type_guess(), len(groups) / INTERVAL_S, duration_s)
    )
    guesses = select_since(measured_from_s, (group.guesses for group in groups))
    await wait_for_replies(guesses, plan.grace_s)
    return INVALID if is_overloaded else str(compute_percentile(guesses, 95))
