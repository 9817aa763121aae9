"""The latency and crash scenarios. Only one bot is under load at a time."""

import asyncio
import random
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain, cycle
from typing import Final

from benchmarks.comparison.bots import RunningBot
from benchmarks.comparison.plan import Plan, Step
from benchmarks.crowd import offer
from benchmarks.latency import (
    Latency,
    Request,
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
_JITTER_S: Final = 0.2
_COUNT_INTERVAL_S: Final = 0.4
_MIN_RATE_SHARE: Final = 0.98
"""The share of a flood rate that the load generator must reach."""


@dataclass(frozen=True, slots=True)
class FloodResult:
    """The quiet-room p95 latency during a flood of ``rate`` guesses per second.

    ``stored_share`` is the share of the flood that was stored, or None without a flood.
    """

    rate: int
    p95: Latency
    stored_share: float | None

    def __str__(self) -> str:
        if self.stored_share is None:
            return str(self.p95)
        return f"{self.p95} ({self.stored_share:.0%})"


class _Subject:
    """A bot with a flooding room and quiet rooms, and what has been measured in them so far."""

    def __init__(self, bot: RunningBot, groups: Sequence[Group]) -> None:
        self.bot = bot
        self.flooded, *self.quiet = groups
        self.flooded.chat.on_text = lambda _: None  # matching replies would overload the generator
        self.measured: list[Request] = []
        self.is_valid = True
        self._flooders = cycle([bot.telegram.user("Flooder") for _ in range(_FLOODERS)])
        self._guessing_groups = cycle(self.quiet)

    async def flood(self, rate: int, duration_s: float) -> None:
        """Flood one room. The result is invalid if the load generator misses the rate."""
        began_s = time.monotonic()
        await offer(lambda: self.flooded.type_guess(next(self._flooders)), rate, duration_s)
        if rate:
            sent_s = self.flooded.guesses[-1].sent_s - began_s
            self.is_valid &= _MIN_RATE_SHARE * sent_s <= duration_s

    async def guess_quietly(self, warm_up_s: float, measure_s: float) -> None:
        """Send guesses whether or not they get replies, so that all bots receive the same load."""
        interval_s = INTERVAL_S / len(self.quiet)

        async def guess() -> None:
            await asyncio.sleep(random.uniform(0, _JITTER_S))  # real guesses sometimes coincide
            await next(self._guessing_groups).type_guess()

        measured_from_s = time.monotonic() + warm_up_s
        self.is_valid &= not await detect_overload(
            offer(guess, 1 / interval_s, warm_up_s + measure_s)
        )
        self.measured += select_since(measured_from_s, (group.guesses for group in self.quiet))

    async def settle(self, timeout_s: float) -> None:
        """Wait until the quiet rooms have their replies and no more guesses are being stored."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await wait_for_replies(self.measured)
                stored_count = None
                while stored_count != self.bot.count_stored_guesses():
                    stored_count = self.bot.count_stored_guesses()
                    await asyncio.sleep(_COUNT_INTERVAL_S)

    def summarize(self, rate: int) -> FloodResult | None:
        """Return the result so far, or None if the load generator was overloaded or too slow."""
        if not self.is_valid:
            return None
        stored_share = None
        if rate:
            quiet_guesses = chain.from_iterable(group.guesses for group in self.quiet)
            stored_quiet = sum(guess.replied.is_set() for guess in quiet_guesses)
            stored_count = self.bot.count_stored_guesses() - stored_quiet
            stored_share = min(stored_count / len(self.flooded.guesses), 1)
        return FloodResult(rate, compute_percentile(self.measured, 95), stored_share)


async def _open_subject(bot: RunningBot, plan: Plan) -> _Subject:
    return _Subject(bot, await bot.watch(bot.open_groups(1 + plan.quiet_groups)))


async def measure_flood(
    bots: Sequence[RunningBot], plan: Plan, step: Step
) -> list[FloodResult | None]:
    """Flood one room of each bot, and kill the bots afterwards. An invalid result is None.

    The bots take turns, so that changes in core speed affect them alike.
    """

    async def take_turn(subject: _Subject, settle_s: float) -> None:
        subject.bot.telegram.round_trip_ms = plan.flood_round_trip_ms
        await asyncio.gather(
            subject.flood(step.rate, step.warm_up_s + step.measure_s),
            subject.guess_quietly(step.warm_up_s, step.measure_s),
        )
        await subject.settle(settle_s)

    subjects = await asyncio.gather(*(_open_subject(bot, plan) for bot in bots))
    for _ in range(step.turns - 1):
        for subject in subjects:
            await subject.bot.watch(take_turn(subject, TIMEOUT_S))
    results = []
    for subject in subjects:
        await subject.bot.watch(take_turn(subject, plan.grace_s))
        results.append(subject.summarize(step.rate))
        subject.bot.kill()  # its backlog would take CPU time from the next bot
    return results


async def measure_stall(bot: RunningBot, plan: Plan) -> dict[str, str]:
    """Block the database during a flood, and time the quiet-room guesses sent afterwards."""
    subject = await _open_subject(bot, plan)
    warm_up_s = plan.before_stall_s + plan.stall_s

    async def stall() -> None:
        await asyncio.sleep(plan.before_stall_s)
        await bot.block_database(plan.stall_s)

    await asyncio.gather(
        subject.flood(plan.stall_rate, warm_up_s + plan.after_stall_s),
        subject.guess_quietly(warm_up_s, plan.after_stall_s),
        stall(),
    )
    await wait_for_replies(subject.measured, plan.grace_s)
    p95 = compute_percentile(subject.measured, 95) if subject.is_valid else INVALID
    return {"Quiet-room p95 latency after a database stall": str(p95)}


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
