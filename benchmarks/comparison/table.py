"""Runs the comparison, prints the table for docs/scaling.md, and plots the flood sweep."""

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

import uvloop
from rich import box
from rich.console import Console
from rich.table import Column, Table

from benchmarks.comparison import scenarios
from benchmarks.comparison.bots import (
    CODEMOJEX,
    PLAIN_BOT,
    QUEUED_BOT,
    RATE_LIMITED_BOT,
    ROUND_TRIP_MS,
    Bot,
    list_versions,
    run_bot,
)
from benchmarks.comparison.cpu import Cost, measure_costs
from benchmarks.comparison.plan import QUICK_PLAN, Plan, Step
from benchmarks.latency import OVERLOADED
from benchmarks.players import INTERVAL_S
from bot.errors import ProgramError
lazy from benchmarks.comparison.plot import plot_sweep  # tests don't have Matplotlib

_NOTES: Final = """\
The plain bot (aiogram) serializes and merges the replies in each chat, and batches its writes.
The queued bot runs the same handlers as taskiq jobs on a Redis stream, with the same Valkey setup.
The rate-limited bot is the plain bot with a limit of 30 messages/s per chat, and a burst of 100.
They implement only part of the game. The table compares designs, not libraries.
Setup: one process per bot, long polling, SQLite, and a Bot API round trip of {round_trip_ms} ms.
All bots use aiohttp, uvloop and the same GC settings. Telegram's rate limits are not enforced.
CPU time: updates arrive {plan.wave_size} at a time (heavy load) or one at a time (light load).
Latency: measured in {plan.quiet_groups} groups that each type a guess every {interval_s} s.
Flood: the bots take turns, with a round trip of {plan.flood_round_trip_ms} ms.
Stored guesses are counted at most {plan.grace_s:g} s after the flood ends.
Codemojex sheds load when polling falls behind. The rate-limited bot drops messages over its limit.
Stall: writers are blocked for {plan.stall_s:g} s during a flood of {plan.stall_rate} guesses/s.
Crash: SIGKILL at the worst moment, just after the bot acknowledges {plan.quiet_groups} guesses.
The bot is restarted immediately, and Valkey keeps running as an external server.
See benchmarks/README.md for the method and its limitations."""
_RESULTS: Final = Path(__file__).parents[1] / "results"
_MINUTES_PER_BOT: Final = 4.7

_Cells = dict[str, str]
"""The results of one bot, by row title."""


def print_comparison(*, is_quick: bool) -> None:
    """Run all scenarios, and print the progress and the final table.

    Raises:
        ProgramError: If a bot fails, or if Codemojex loses a guess or a reply in the crash test.
    """
    plan = QUICK_PLAN if is_quick else Plan()
    print("Comparing Codemojex with a queued bot, a plain bot and a rate-limited bot.")
    bots = select_runnable([*list_versions(), QUEUED_BOT, PLAIN_BOT])
    if is_quick:
        print("The quick run takes a minute or two, and is too short for meaningful results.")
    else:
        print(
            f"This takes about {_MINUTES_PER_BOT * len(bots):.0f} minutes. Keep the machine idle."
        )
    print("\nMeasuring the CPU time of all bots concurrently ...", flush=True)
    columns: dict[Bot, _Cells] = {bot: {} for bot in bots}
    for title, costs in uvloop.run(measure_costs(bots, plan)).items():
        for bot, cost in zip(bots, costs, strict=True):
            columns[bot][title] = _format_cost(cost)
            print(f"  {title}, {bot.name}: {columns[bot][title]}")
    for bot in bots:
        print(f"Measuring latency and crash recovery: {bot.name} ...", flush=True)
        columns[bot] |= uvloop.run(_run_scenarios(bot, plan))
    if PLAIN_BOT in bots:
        columns[RATE_LIMITED_BOT] = {}  # it differs from the plain bot only during a flood
    _sweep(columns, plan, _RESULTS / ("sweep-quick.png" if is_quick else "sweep.png"))
    _print_table(columns, plan)
    for title in (scenarios.NEVER_STORED, scenarios.NEVER_REPLIED):
        if int(columns[CODEMOJEX][title]):
            raise ProgramError(f'"{title}" must be 0 for Codemojex; please report this as a bug')


def select_runnable(bots: Sequence[Bot]) -> list[Bot]:
    """Return the bots whose library can be imported, and print why the others are skipped."""
    runnable = []
    for bot in bots:
        if error := bot.find_import_error():
            print(f"{bot.name} is skipped, because {bot.library} can't be imported: {error}")
        else:
            runnable.append(bot)
    return runnable


async def _run_scenarios(bot: Bot, plan: Plan) -> _Cells:
    async with run_bot(bot) as running:
        crash = await running.watch(scenarios.measure_crash(running, plan))
        stall = await running.watch(scenarios.measure_stall(running, plan))
    cells = stall | crash
    for title, text in cells.items():
        print(f"  {title}: {text}")
    return cells


def _sweep(columns: Mapping[Bot, _Cells], plan: Plan, plot_path: Path) -> None:
    """Add a row per flood rate, and plot them."""
    sweeps: dict[str, list[scenarios.FloodResult]] = {bot.name: [] for bot in columns}
    for step in plan.steps:
        title = f"Quiet-room p95 latency (share stored), flood of {step.rate:,} guesses/s"
        print(f"{title} ...", flush=True)
        results = uvloop.run(_run_flood(list(columns), plan, step))
        for (bot, cells), result in zip(columns.items(), results, strict=True):
            cells[title] = str(result or scenarios.INVALID)
            print(f"  {bot.name}: {cells[title]}", flush=True)
            if result is not None:
                sweeps[bot.name].append(result)
    setup = f"One room floods, and {plan.quiet_groups} others play"
    plot_sweep(sweeps, f"{setup} (polling, {plan.flood_round_trip_ms} ms round trip)", plot_path)
    print(f"The plot is in {plot_path}.")


async def _run_flood(
    bots: Sequence[Bot], plan: Plan, step: Step
) -> list[scenarios.FloodResult | None]:
    async with AsyncExitStack() as stack:  # new bots, because a flood may leave a backlog
        running = [await stack.enter_async_context(run_bot(bot)) for bot in bots]
        return await scenarios.measure_flood(running, plan, step)


def _format_cost(cost: Cost) -> str:
    if cost.valkey_ms:
        return f"{cost.total_ms:.2f} ms (incl. {cost.valkey_ms:.2f} in Valkey)"
    return f"{cost.total_ms:.2f} ms"


def _print_table(columns: Mapping[Bot, _Cells], plan: Plan) -> None:
    table = Table("", *(Column(bot.name, justify="right") for bot in columns), box=box.MARKDOWN)
    for title in columns[CODEMOJEX]:
        table.add_row(title, *(cells.get(title, "") for cells in columns.values()))
    Console(width=200).print(table)  # don't truncate results in a narrow terminal
    print(_NOTES.format(plan=plan, round_trip_ms=ROUND_TRIP_MS, interval_s=INTERVAL_S))
    if any(scenarios.INVALID in cells.values() for cells in columns.values()):
        print(f"Some results are {scenarios.INVALID}: {OVERLOADED}.")
