"""How long a typed guess waits for its score in the chat, whatever limits Telegram has.

Each group types a guess every ten seconds. With ``CODEMOJEX_BASELINE``, each run is followed by the
same run of that checkout.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from statistics import median, quantiles
from typing import Final

import uvloop

from benchmarks.figure import Figure, compare_with_baseline
from benchmarks.typing_group import INTERVAL_S, TypingGroup, list_pythons, run_up
from testbed.fake_telegram import FakeTelegram, GlobalLimit

_SLOW_MODE_S: Final = 10
_SLOW_MODE_GUESSES: Final = 3
"""Per interval, so that the board must move more often than slow mode allows."""
_WINNING_GROUPS: Final = 40
_MAX_RECOVERY_S: Final = 660


@dataclass(frozen=True, slots=True)
class _Plan:
    """``slow_groups`` and ``winning_groups`` play beside ``groups``."""

    groups: int = 500
    limit: GlobalLimit = GlobalLimit.NONE
    slow_groups: int = 0
    winning_groups: int = 0
    duration_s: int = 60


@dataclass(frozen=True, slots=True)
class _Run:
    p50_ms: float
    p95_ms: float
    messages_per_s: float
    refused_percent: float
    duplicates: int
    longest_reveal_s: float


def measure(*, is_quick: bool) -> Iterator[Figure]:
    if is_quick:
        yield from _report_waits(_Plan(duration_s=20), aim="")
        return
    yield from _measure_slow_mode(_Plan(groups=100))
    yield from _measure_slow_mode(_Plan())
    yield from _report_waits(_Plan(), aim="0.02x")
    yield from _report_waits(_Plan(groups=1_000), aim="0.05x")
    yield from _report_rate(_Plan(limit=GlobalLimit.REFUSE), aim="1x")
    yield from _report_rate(_Plan(limit=GlobalLimit.BAN, duration_s=300), aim="0.8x")
    yield from _report_rate(_Plan(limit=GlobalLimit.HOLD, winning_groups=_WINNING_GROUPS), aim="1x")
    yield Figure("full speed after Telegram stops refusing", uvloop.run(_recover()), "s", aim="600")


def _run_versions(plan: _Plan) -> list[_Run]:
    return [uvloop.run(_play(python, plan)) for python in list_pythons()]


def _report_waits(plan: _Plan, aim: str) -> Iterator[Figure]:
    runs = _run_versions(plan)
    title = f"{plan.groups} groups, no global limit"
    yield compare_with_baseline(f"{title}: p50", "ms", [run.p50_ms for run in runs], aim)
    yield compare_with_baseline(f"{title}: p95", "ms", [run.p95_ms for run in runs])


def _measure_slow_mode(plan: _Plan) -> Iterator[Figure]:
    for slow_groups in (0, 3, 20):
        runs = _run_versions(replace(plan, slow_groups=slow_groups))
        title = f"{plan.groups} groups beside {slow_groups} in slow mode: p95"
        aim = "twice that beside 0, or 250" if slow_groups else ""
        yield compare_with_baseline(title, "ms", [run.p95_ms for run in runs], aim)


def _report_rate(plan: _Plan, aim: str) -> Iterator[Figure]:
    runs = _run_versions(plan)
    title = f"{plan.groups} groups, global limit {plan.limit.name}"
    yield compare_with_baseline(
        f"{title}: messages", "/s", [run.messages_per_s for run in runs], aim
    )
    yield compare_with_baseline(f"{title}: refused", "%", [run.refused_percent for run in runs])
    yield compare_with_baseline(
        f"{title}: duplicates", "", [run.duplicates for run in runs], aim="0"
    )
    if plan.winning_groups:
        waits_s = [run.longest_reveal_s for run in runs]
        yield compare_with_baseline(f"{title}: longest reveal", "s", waits_s, aim="10")


async def _play(python: str, plan: _Plan) -> _Run:
    async with run_up(python) as (telegram, database):
        groups = [TypingGroup(telegram, database) for _ in range(plan.groups)]
        slow_groups = [TypingGroup(telegram, database) for _ in range(plan.slow_groups)]
        winners = [TypingGroup(telegram, database) for _ in range(plan.winning_groups)]
        await _open_rounds([*groups, *slow_groups, *winners])
        telegram.limits.global_limit = plan.limit
        telegram.calls.clear()
        playing = [asyncio.create_task(group.type_steadily()) for group in groups]
        playing += [asyncio.create_task(_type_in_slow_mode(group)) for group in slow_groups]
        playing += [asyncio.create_task(_win(group, plan.duration_s)) for group in winners]
        await asyncio.sleep(plan.duration_s)
        await _cancel(playing)
        return _summarize(telegram, groups, winners, plan.duration_s)


async def _recover() -> float:
    """Refuse until the wait between probes is longest. Time how long answers stay slow after it."""
    async with run_up(list_pythons()[0]) as (telegram, database):
        groups = [TypingGroup(telegram, database) for _ in range(500)]
        await _open_rounds(groups)
        telegram.limits.global_limit = GlobalLimit.REFUSE
        playing = [asyncio.create_task(group.type_steadily()) for group in groups]
        await asyncio.sleep(260)
        telegram.limits.global_limit = GlobalLimit.NONE
        lifted_s = time.monotonic()
        while time.monotonic() - lifted_s < _MAX_RECOVERY_S:
            await asyncio.sleep(INTERVAL_S)
            if median(group.guesses[-1].wait_s for group in groups) < 0.25:
                break
        await _cancel(playing)
        return time.monotonic() - lifted_s


async def _open_rounds(groups: Sequence[TypingGroup]) -> None:
    await asyncio.gather(*(group.open_round() for group in groups))
    await asyncio.sleep(2)  # the first boards no longer count against a global limit


async def _cancel(tasks: Sequence[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


async def _type_in_slow_mode(group: TypingGroup) -> None:
    """All of these groups type at the same moment."""
    group.chat.slow_mode_s = _SLOW_MODE_S
    while True:
        await group.type_guess(group.chat.owner)
        await asyncio.sleep(INTERVAL_S / _SLOW_MODE_GUESSES)


async def _win(group: TypingGroup, duration_s: int) -> None:
    """Win at a random moment, which may be while the last answer is being sent."""
    typing = asyncio.create_task(group.type_steadily())
    await asyncio.sleep(random.uniform(INTERVAL_S, duration_s - INTERVAL_S))
    await _cancel([typing])
    await group.type_guess(group.chat.owner, is_right=True)


def _summarize(
    telegram: FakeTelegram,
    groups: Sequence[TypingGroup],
    winners: Sequence[TypingGroup],
    duration_s: int,
) -> _Run:
    waits_ms: list[float] = []
    for group in groups:
        waits_ms += [guess.wait_s * 1_000 for guess in group.guesses]
    percentiles = quantiles(waits_ms, n=100)
    sent = _count_calls(telegram, 200)
    refused = _count_calls(telegram, 429)
    return _Run(
        p50_ms=percentiles[49],
        p95_ms=percentiles[94],
        messages_per_s=sent / duration_s,
        refused_percent=100 * refused / (sent + refused),
        duplicates=sum(map(_count_duplicates, [*groups, *winners])),
        longest_reveal_s=max((group.guesses[-1].wait_s for group in winners), default=0),
    )


def _count_calls(telegram: FakeTelegram, status: int) -> int:
    return telegram.calls["sendMessage", status] + telegram.calls["editMessageText", status]


def _count_duplicates(group: TypingGroup) -> int:
    texts = Counter(sent.text for sent in group.chat.sent if not sent.is_edit)
    return texts.total() - len(texts)
