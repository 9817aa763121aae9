"""Measures each row for each bot, and prints the table of docs/scaling.md."""

import time
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import uvloop
from rich import box
from rich.console import Console
from rich.table import Column, Table

from benchmarks.comparison import rows
from benchmarks.comparison.bots import (
    CODEMOJEX,
    PLAIN_BOTS,
    ROUND_TRIP_MS,
    Bot,
    BotFailedError,
    RunningBot,
    list_versions,
    run_bot,
)
from benchmarks.comparison.rows import GENERATOR_LIMIT, SMALLEST_PLAN, Cell, Plan
from benchmarks.typing_group import INTERVAL_S
from bot.errors import ProgramError


@dataclass(frozen=True, slots=True)
class Row:
    """A row of the table. ``measure`` returns its cell for one bot."""

    title: str
    measure: Callable[[RunningBot, Plan], Coroutine[None, None, Cell]]


TYPING: Final = Row("Typed guesses answered a second", rows.measure_typing)
PRESSES: Final = Row("Presses answered a second", rows.measure_presses)
ALONE: Final = Row("A quiet group's wait, alone", rows.measure_wait)
_FLOOD: Final = Row(
    "Its wait beside 300 guesses a second", partial(rows.measure_wait, flood_rate=300)
)
_BIG_FLOOD: Final = Row(
    "Its wait beside 600 guesses a second", partial(rows.measure_wait, flood_rate=600)
)
_KILLS: Final = Row("Guesses lost to kills", rows.count_lost_guesses)
_ROWS: Final = (TYPING, PRESSES, ALONE, _FLOOD, _BIG_FLOOD, _KILLS)
_RUNS: Final = ((PRESSES, TYPING), (ALONE, _FLOOD), (_KILLS, _BIG_FLOOD))
"""The rows that share a process. The row that may leave a backlog comes last."""
_NOTES: Final = """\
Each bot is one process that polls, on SQLite. Each call to Telegram takes {round_trip_ms} ms.
Codemojex also has a Valkey server, which the kills leave running.
Rates: {plan.in_flight} players act at once. Polling delivers at most 1,000 updates a second.
Waits: the p95 of {plan.quiet_groups} groups that each guess every {interval_s} s.
Floods: from one room, for {flood_s:g} s. Codemojex merges its answers, and may shed its excess.
Kills: {plan.kills} in all, at {plan.kill_rate:.0f} guesses a second. Lost means never stored.
The plain bots store each guess, and show the board. They leave out Telegram's rate limits,
turns among chats, marks, deadlines, pauses, bans and translations. Their drafts are in memory.
Each has the fastest settings that we found for its library: see benchmarks/plain.
Each figure is one run, so small differences are noise."""
_MINUTES_PER_BOT: Final = 3.3
_ASSUMED_CAPACITY: Final = 40
"""Guesses a second of a bot whose rate is unknown. The slowest bot answers about 100."""


def print_comparison(*, is_quick: bool) -> None:
    """Print the expected time, each result as it comes, and then the table.

    Raises:
        ProgramError: a bot has failed, or Codemojex has lost a guess. The table is printed first.
    """
    bots = [*list_versions(), *PLAIN_BOTS]
    print("Why not just write a plain bot? This compares Codemojex with two of them.")
    if is_quick:
        print("The quick run takes a minute or two. It is too short for meaningful figures.")
    else:
        minutes = round(_MINUTES_PER_BOT * len(bots))
        print(
            f"It takes about {minutes} minutes on two cores, or up to {minutes + 5} on slow ones."
        )
    print(flush=True)
    comparison = Comparison(bots, SMALLEST_PLAN if is_quick else Plan())
    comparison.measure()
    comparison.print_table()
    if comparison.failures:
        raise ProgramError("\n".join(comparison.failures))


class Comparison:
    """Measures the cells of the table, and prints them.

    The bots take turns, because the speed of a shared machine drifts within minutes.
    """

    def __init__(self, bots: Sequence[Bot], plan: Plan) -> None:
        self.failures: list[str] = []
        self._bots = bots
        self._plan = plan
        self._columns: dict[str, dict[Row, Cell]] = {bot.name: {} for bot in bots}
        self._began_s = time.monotonic()

    def measure(self) -> None:
        """Fill every cell with a figure, or with the reason why it has none."""
        for bot in self._bots:
            if error := bot.find_import_error():
                print(f"{bot.name} can't start on this Python: {error}")
                self._give_up(bot, "can't start")
        for run in _RUNS:
            for bot in self._bots:
                if len(self._columns[bot.name]) < len(_ROWS):
                    uvloop.run(self._measure_run(bot, run))

    def print_table(self) -> None:
        headers = [Column(bot.name, justify="right") for bot in self._bots]
        table = Table("", *headers, box=box.MARKDOWN)
        for row in _ROWS:
            table.add_row(row.title, *(column[row].text for column in self._columns.values()))
        Console(width=200).print(table)  # a narrow terminal must not cut a figure
        plan = self._plan
        flood_s = plan.warm_up_s + plan.measure_s
        print(
            _NOTES.format(
                plan=plan, round_trip_ms=ROUND_TRIP_MS, interval_s=INTERVAL_S, flood_s=flood_s
            )
        )
        if any(GENERATOR_LIMIT in column.values() for column in self._columns.values()):
            print(f"{GENERATOR_LIMIT.text}: the load generator fell behind. Try an idle machine.")

    async def _measure_run(self, bot: Bot, run: Sequence[Row]) -> None:
        try:
            async with run_bot(bot) as running:
                for row in run:
                    cell = await running.watch(row.measure(running, self._plan))
                    self._record(bot, row, cell)
        except BotFailedError as error:
            print(error, flush=True)
            self.failures.append(str(error))
            self._give_up(bot, error.symptom)

    def _record(self, bot: Bot, row: Row, cell: Cell) -> None:
        self._columns[bot.name][row] = cell
        if row is TYPING:  # the kills must stay below every bot's capacity
            capacity = cell.value or _ASSUMED_CAPACITY
            self._plan = replace(self._plan, kill_rate=min(self._plan.kill_rate, capacity / 2))
        if row is _KILLS and bot is CODEMOJEX and cell.value:
            self.failures.append(f"Codemojex lost {cell.text} guesses. That is a bug.")
        done = sum(map(len, self._columns.values()))
        minutes, seconds = divmod(round(time.monotonic() - self._began_s), 60)
        progress = f"{minutes:2}:{seconds:02} [{done:2}/{len(_ROWS) * len(self._bots)}]"
        print(f"{progress} {row.title}, {bot.name}: {cell.text}", flush=True)

    def _give_up(self, bot: Bot, symptom: str) -> None:
        for row in _ROWS:
            self._columns[bot.name].setdefault(row, Cell(symptom))


async def measure_alone(bot: Bot, row: Row, plan: Plan) -> float:
    """Return the value of one cell, from a process of its own.

    Raises:
        ProgramError: the bot has failed, or the load generator was the limit.
    """
    async with run_bot(bot) as running:
        cell = await running.watch(row.measure(running, plan))
    if cell.value is None:
        raise ProgramError("the load generator fell behind; try again on an idle machine")
    return cell.value
