"""Tests for the benchmark harness and its baselines. ``make smoke`` runs the full comparison."""

import asyncio
import math
import sys
import time
from dataclasses import replace

import pytest

from benchmarks.comparison import scenarios
from benchmarks.comparison.bots import (
    PLAIN_BOT,
    QUEUED_BOT,
    RATE_LIMITED_BOT,
    Bot,
    BotFailedError,
    run_bot,
)
from benchmarks.comparison.cpu import measure_costs
from benchmarks.comparison.plan import QUICK_PLAN, Step
from benchmarks.comparison.table import select_runnable
from benchmarks.latency import Request, compute_percentile
from testbed.rounds import live_boards
from testbed.waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.slow

_GUESSES = 50


@pytest.mark.parametrize("baseline", [PLAIN_BOT, QUEUED_BOT], ids=lambda bot: bot.name)
async def test_baseline_stores_concurrent_guesses_and_merges_the_replies(baseline: Bot) -> None:
    async with run_bot(baseline) as bot:
        (group,) = await bot.watch(bot.open_groups(1))
        await asyncio.gather(*(group.type_guess() for _ in range(_GUESSES)))
        await wait_until(lambda: bot.count_stored_guesses() == _GUESSES, "all are stored")
        await group.chat.wait_for((await group.type_guess()).expected)
        await wait_until(lambda: len(live_boards(group.chat)) == 1, "only one board is left")
        assert len(group.chat.sent) < 5


async def test_queued_bot_replies_to_every_guess_and_stores_it_once_after_a_crash() -> None:
    async with run_bot(QUEUED_BOT) as bot:
        cells = await bot.watch(scenarios.measure_crash(bot, QUICK_PLAN))
    assert cells[scenarios.NEVER_STORED] == cells[scenarios.NEVER_REPLIED] == "0"


async def test_crash_scenario_counts_guesses_that_were_acknowledged_but_not_stored() -> None:
    program = """
import uvloop
from benchmarks.plain import game, plain_bot

handle_text = game.PlainGame.handle_text

async def ignore_all_but_the_first_chat(self, tg_chat_id, *rest):
    if tg_chat_id == max(self._rounds):
        await handle_text(self, tg_chat_id, *rest)

game.PlainGame.handle_text = ignore_all_but_the_first_chat
uvloop.run(plain_bot._main())
"""
    async with run_bot(Bot("Lossy bot", (sys.executable, "-c", program), "aiogram")) as bot:
        cells = await bot.watch(scenarios.measure_crash(bot, QUICK_PLAN))
    assert int(cells[scenarios.NEVER_STORED]) == QUICK_PLAN.quiet_groups
    assert int(cells[scenarios.NEVER_REPLIED]) == QUICK_PLAN.quiet_groups


def test_bot_is_skipped_if_its_library_is_missing(capsys: pytest.CaptureFixture[str]) -> None:
    working = Bot("Working bot", (), "json")
    assert select_runnable([Bot("Broken bot", (), "no_such_library"), working]) == [working]
    assert "Broken bot is skipped" in capsys.readouterr().out


async def test_crashed_bot_is_reported_with_its_last_log_line() -> None:
    bot = Bot("Broken bot", (sys.executable, "-c", "1 / 0"), "json")
    with pytest.raises(BotFailedError, match=r"Broken bot crashed.*ZeroDivisionError"):
        await measure_costs([bot], QUICK_PLAN)


async def test_unresponsive_bot_ends_the_benchmark(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("benchmarks.comparison.bots._MAX_SILENCE_S", 1)
    bot = Bot("Broken bot", (sys.executable, "-c", "import signal; signal.pause()"), "json")
    with pytest.raises(BotFailedError, match="Broken bot stopped replying"):
        await measure_costs([bot], QUICK_PLAN)


@pytest.mark.parametrize(
    ("limit", "value"),
    [("latency._MAX_CPU_SHARE", 0), ("comparison.scenarios._MIN_RATE_SHARE", 99)],
)
async def test_overloaded_or_slow_generator_invalidates_results(
    monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    monkeypatch.setattr(f"benchmarks.{limit}", value)
    async with run_bot(PLAIN_BOT) as bot:
        step = Step(100, turns=1, warm_up_s=0, measure_s=1)
        assert await scenarios.measure_flood([bot], QUICK_PLAN, step) == [None]


async def test_only_the_rate_limited_bot_drops_a_flood_on_an_idle_machine(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("benchmarks.comparison.scenarios._MIN_RATE_SHARE", 0)
    monkeypatch.setattr("benchmarks.latency._MAX_MEAN_LAG_S", math.inf)
    monkeypatch.setattr("benchmarks.latency._MAX_CPU_SHARE", math.inf)
    plan = replace(QUICK_PLAN, grace_s=TIMEOUT_S)
    async with run_bot(PLAIN_BOT) as plain, run_bot(RATE_LIMITED_BOT) as limited:
        step = Step(600, turns=2, warm_up_s=0, measure_s=0.5)
        results = await scenarios.measure_flood([plain, limited], plan, step)
    plain_share, limited_share = [result.stored_share or 0 for result in results if result]
    assert 0 < limited_share < plain_share


@pytest.mark.parametrize(("missing", "text"), [(5, "0.25 s"), (6, "over ")])
def test_missing_replies_make_the_p95_a_lower_bound(missing: int, text: str) -> None:
    sent_s = time.monotonic() - 10
    requests = [Request("", sent_s) for _ in range(100)]
    for request in requests[missing:]:
        request.replied_s = sent_s + 0.25
    assert str(compute_percentile(requests, 95)).startswith(text)
