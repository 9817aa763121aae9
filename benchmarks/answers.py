"""Measures the reply latency of typed guesses under several simulated Telegram rate limits.

Each group types a guess every ten seconds. If ``CODEMOJEX_BASELINE`` is set, each scenario is
repeated with that checkout.
"""

import asyncio
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

import uvloop

from benchmarks.crowd import run_in_background
from benchmarks.figure import Figure, compare_with_baseline
from benchmarks.latency import compute_percentile, select_since
from benchmarks.players import INTERVAL_S, Group, repeat_steadily
from benchmarks.processes import list_pythons, run_strictly
from testbed.fake_telegram import FakeTelegram, Fault, GlobalLimit

_SLOW_MODE_S: Final = 10
_SLOW_MODE_GUESSES: Final = 3
"""Guesses per interval. At this rate, the board must be resent faster than slow mode allows."""
_GLOBAL_RATE: Final = 30
_OUTAGE_AT_S: Final = 5
_RECOVERY_S: Final = 15


@dataclass(frozen=True, slots=True)
class _Plan:
    """The parameters of a scenario. ``slow_groups`` are additional groups in slow mode.

    If ``outage_s`` is set, Telegram returns HTTP 429 for that long, and latency is measured from
    ``_RECOVERY_S`` after those errors begin.
    """

    groups: int = 500
    limit: GlobalLimit = GlobalLimit.NONE
    slow_groups: int = 0
    holds_slow_mode: bool = False
    outage_s: int = 0
    duration_s: int = 60


@dataclass(frozen=True, slots=True)
class _Run:
    p95_ms: float
    messages_per_s: float
    rejected_percent: float


def measure(*, is_quick: bool) -> Iterator[Figure]:
    if is_quick:
        yield from _report_waits("plus 2 in slow mode", _Plan(40, slow_groups=2, duration_s=5))
        return
    quiet = _Plan(groups=300, duration_s=30)
    yield from _report_waits("no global limit", quiet)
    yield from _report_waits("plus 150 in slow mode", replace(quiet, slow_groups=150))
    aim = "about the same as with no limit"
    held = replace(quiet, slow_groups=100, holds_slow_mode=True)
    yield from _report_waits("plus 100 in slow mode with delayed responses", held, aim)
    many = _Plan(groups=1_000, duration_s=35)
    yield from _report_waits("no global limit", many)
    yield from _report_waits("after 4 s of HTTP 429 errors", replace(many, outage_s=4), aim)
    yield from _report_rate("returns HTTP 429", _Plan(limit=GlobalLimit.REFUSE))
    yield from _report_rate("bans the bot", _Plan(limit=GlobalLimit.BAN, duration_s=120))
    yield from _report_rate("delays responses", _Plan(limit=GlobalLimit.HOLD))


def _run_versions(plan: _Plan) -> list[_Run]:
    return [uvloop.run(_play(python, plan)) for python in list_pythons()]


def _report_waits(case: str, plan: _Plan, aim: str = "") -> Iterator[Figure]:
    p95s_ms = [run.p95_ms for run in _run_versions(plan)]
    yield compare_with_baseline(f"{plan.groups} groups, {case}: p95 latency", "ms", p95s_ms, aim)


def _report_rate(case: str, plan: _Plan) -> Iterator[Figure]:
    runs = _run_versions(plan)
    title = f"Telegram {case} above {_GLOBAL_RATE} requests/s"
    yield compare_with_baseline(
        f"{title}: messages sent", "/s", [run.messages_per_s for run in runs]
    )
    yield compare_with_baseline(
        f"{title}: requests rejected", "%", [run.rejected_percent for run in runs]
    )


async def _play(python: str, plan: _Plan) -> _Run:
    async with run_strictly(python) as (telegram, database):
        groups = [Group(telegram, database) for _ in range(plan.groups)]
        slow_groups = [Group(telegram, database) for _ in range(plan.slow_groups)]
        await _open_rounds([*groups, *slow_groups])
        telegram.limits.global_limit = plan.limit
        telegram.limits.global_rate = _GLOBAL_RATE
        telegram.limits.holds_slow_mode = plan.holds_slow_mode
        telegram.calls.clear()
        timed_from_s = time.monotonic()
        playing = [repeat_steadily(group.type_guess) for group in groups]
        playing += map(_type_in_slow_mode, slow_groups)
        if plan.outage_s:
            playing.append(_reject_sends(telegram, plan.outage_s))
            timed_from_s += _OUTAGE_AT_S + _RECOVERY_S
        async with run_in_background(playing):
            await asyncio.sleep(plan.duration_s)
        return _summarize(telegram, groups, plan.duration_s, timed_from_s)


async def _reject_sends(telegram: FakeTelegram, duration_s: int) -> None:
    await asyncio.sleep(_OUTAGE_AT_S)
    faults = [Fault(it, times=10**9, retry_after_s=5) for it in ("sendMessage", "editMessageText")]
    telegram.faults += faults
    await asyncio.sleep(duration_s)
    telegram.faults.clear()


async def _open_rounds(groups: Sequence[Group]) -> None:
    await asyncio.gather(*(group.open_round() for group in groups))
    await asyncio.sleep(2)  # let the first boards leave the global rate limit window


async def _type_in_slow_mode(group: Group) -> None:
    """Enable slow mode and keep guessing. All slow-mode groups guess simultaneously."""
    group.chat.slow_mode_s = _SLOW_MODE_S
    while True:
        await group.type_guess()
        await asyncio.sleep(INTERVAL_S / _SLOW_MODE_GUESSES)


def _summarize(
    telegram: FakeTelegram, groups: Sequence[Group], duration_s: int, timed_from_s: float
) -> _Run:
    guesses = select_since(timed_from_s, (group.guesses for group in groups))
    sent = _count_calls(telegram, 200)
    rejected = _count_calls(telegram, 429)
    return _Run(
        p95_ms=1_000 * compute_percentile(guesses, 95).value_s,
        messages_per_s=sent / duration_s,
        rejected_percent=100 * rejected / (sent + rejected),
    )


def _count_calls(telegram: FakeTelegram, status: int) -> int:
    return telegram.calls["sendMessage", status] + telegram.calls["editMessageText", status]
