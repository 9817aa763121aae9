"""How long a typed guess waits for its score in the chat, whatever limits Telegram has.

Each group types a guess every ten seconds. With ``CODEMOJEX_BASELINE``, each run is followed by the
same run of that checkout.
"""

import asyncio
import random
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from statistics import quantiles
from typing import Final

import uvloop

from benchmarks.figure import Figure, compare_with_baseline
from benchmarks.processes import list_pythons
from benchmarks.typing_group import INTERVAL_S, TypingGroup, run_strictly
from testbed.fake_telegram import FakeTelegram, Fault, GlobalLimit

_SLOW_MODE_S: Final = 10
_SLOW_MODE_GUESSES: Final = 3
"""Per interval, so that the board must move more often than slow mode allows."""
_WINNING_GROUPS: Final = 40
_HICCUP_AT_S: Final = 5
_RECOVERY_S: Final = 15


@dataclass(frozen=True, slots=True)
class _Plan:
    """``slow_groups`` and ``winning_groups`` play beside ``groups``.

    With ``hiccup_s``, only the guesses from ``_RECOVERY_S`` after its start are timed.
    """

    groups: int = 500
    limit: GlobalLimit = GlobalLimit.NONE
    rate: int = 30
    slow_groups: int = 0
    holds_slow_mode: bool = False
    hiccup_s: int = 0
    winning_groups: int = 0
    duration_s: int = 60


@dataclass(frozen=True, slots=True)
class _Run:
    p95_ms: float
    messages_per_s: float
    refused_percent: float
    duplicates: int
    longest_reveal_s: float


def measure(*, is_quick: bool) -> Iterator[Figure]:
    if is_quick:
        yield from _report_waits("no limit", _Plan(duration_s=20))
        return
    quiet = _Plan(groups=300, duration_s=30)
    yield from _report_waits("no limit", quiet)
    aim = "twice that with no limit, or 300"
    yield from _report_waits("150 more in slow mode", replace(quiet, slow_groups=150), aim)
    held = replace(quiet, slow_groups=100, holds_slow_mode=True)
    yield from _report_waits("100 more are held", held, aim)
    many = _Plan(groups=1_000, duration_s=35)
    yield from _report_waits("no limit", many)
    yield from _report_waits("after a hiccup", replace(many, hiccup_s=4), "as with no limit")
    yield from _report_rate(_Plan(limit=GlobalLimit.REFUSE), "0.9x 0.5.0")
    yield from _report_rate(_Plan(limit=GlobalLimit.BAN, duration_s=120), "0.9x 0.5.0")
    yield from _report_rate(_Plan(limit=GlobalLimit.HOLD, winning_groups=_WINNING_GROUPS))
    yield from _report_rate(_Plan(groups=1_500, limit=GlobalLimit.REFUSE, rate=100), "70")


def _run_versions(plan: _Plan) -> list[_Run]:
    return [uvloop.run(_play(python, plan)) for python in list_pythons()]


def _report_waits(case: str, plan: _Plan, aim: str = "") -> Iterator[Figure]:
    p95s_ms = [run.p95_ms for run in _run_versions(plan)]
    yield compare_with_baseline(f"{plan.groups} groups, {case}: p95", "ms", p95s_ms, aim)


def _report_rate(plan: _Plan, aim: str = "") -> Iterator[Figure]:
    runs = _run_versions(plan)
    title = f"{plan.groups} groups, {plan.limit.name} beyond {plan.rate}"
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
    async with run_strictly(python) as (telegram, database):
        groups = [TypingGroup(telegram, database) for _ in range(plan.groups)]
        slow_groups = [TypingGroup(telegram, database) for _ in range(plan.slow_groups)]
        winners = [TypingGroup(telegram, database) for _ in range(plan.winning_groups)]
        await _open_rounds([*groups, *slow_groups, *winners])
        telegram.limits.global_limit = plan.limit
        telegram.limits.global_rate = plan.rate
        telegram.limits.holds_slow_mode = plan.holds_slow_mode
        telegram.calls.clear()
        timed_from_s = time.monotonic()
        playing = [asyncio.create_task(group.type_steadily()) for group in groups]
        playing += [asyncio.create_task(_type_in_slow_mode(group)) for group in slow_groups]
        playing += [asyncio.create_task(_win(group, plan.duration_s)) for group in winners]
        if plan.hiccup_s:
            playing.append(asyncio.create_task(_refuse_sends(telegram, plan.hiccup_s)))
            timed_from_s += _HICCUP_AT_S + _RECOVERY_S
        await asyncio.sleep(plan.duration_s)
        await _cancel(playing)
        return _summarize(telegram, groups, winners, plan.duration_s, timed_from_s)


async def _refuse_sends(telegram: FakeTelegram, duration_s: int) -> None:
    await asyncio.sleep(_HICCUP_AT_S)
    faults = [Fault(it, times=10**9, retry_after_s=5) for it in ("sendMessage", "editMessageText")]
    telegram.faults += faults
    await asyncio.sleep(duration_s)
    telegram.faults.clear()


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
    timed_from_s: float,
) -> _Run:
    waits_ms: list[float] = []
    for group in groups:
        waits_ms += [
            guess.wait_s * 1_000 for guess in group.guesses if guess.typed_s >= timed_from_s
        ]
    percentiles = quantiles(waits_ms, n=100)
    sent = _count_calls(telegram, 200)
    refused = _count_calls(telegram, 429)
    return _Run(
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
