"""Measures CPU time per operation, with all bots running concurrently on one core.

The speed of a shared machine can change twofold within minutes, so consecutive runs aren't
comparable. Here, all bots receive the same wave of updates at the same moment, and the next wave
starts when all of them have replied. They therefore do equal work under equal conditions.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Final

import uvloop

from benchmarks.comparison.bots import Bot, RunningBot, list_stacks, run_bot
from benchmarks.comparison.plan import QUICK_PLAN, Plan
from benchmarks.figure import Figure, compare
from benchmarks.latency import Request, wait_for_replies
from benchmarks.players import BOARD_ICON, PRESSES_PER_GUESS, Group, TimedChat
from benchmarks.processes import pin_to_one_core
from testbed.large_tables import LARGE_ROOM_COUNT

_WAVES_PER_CYCLE: Final = 3
_LIGHT_LOAD_GROUPS: Final = 20
_MIN_CYCLE_S: Final = 4
"""Each group acts once per cycle. Shorter cycles would trigger the per-chat rate limiters."""

_Action = Callable[[Group], Awaitable[Request]]


@dataclass(frozen=True, slots=True)
class Cost:
    """CPU time per operation. ``total_ms`` includes the servers, and so ``valkey_ms``."""

    total_ms: float
    valkey_ms: float


def measure(*, is_quick: bool, old_room_count: int = 0) -> Iterator[Figure]:
    """Measure both stacks of this checkout and ``CODEMOJEX_BASELINE``, without the other bots."""

    async def run() -> dict[str, list[Cost]]:
        async with _run_together(stacks, plan, old_room_count) as load:
            costs = await _measure_playing(load, plan)
            return costs | {"CPU time per first puzzle of a new player": await load.add_players()}

    stacks = list_stacks()
    plan = QUICK_PLAN if is_quick else Plan()
    for title, costs in uvloop.run(run()).items():
        print(f"{title}:", flush=True)
        for bot, cost in zip(stacks, costs, strict=True):
            yield compare(f"  {bot.name}", "ms", [cost.total_ms], "SQLite", [costs[0].total_ms])


def measure_large(*, is_quick: bool) -> Iterator[Figure]:
    return measure(is_quick=is_quick, old_room_count=100 if is_quick else LARGE_ROOM_COUNT)


async def measure_costs(bots: Sequence[Bot], plan: Plan) -> dict[str, list[Cost]]:
    """Return the costs by row title, each list in the order of ``bots``."""
    async with _run_together(bots, plan, old_room_count=0) as load:
        return await _measure_playing(load, plan)


@asynccontextmanager
async def _run_together(
    bots: Sequence[Bot], plan: Plan, old_room_count: int
) -> AsyncIterator[_Load]:
    async with AsyncExitStack() as stack:
        with pin_to_one_core():
            starts = [run_bot(bot, old_room_count=old_room_count) for bot in bots]
            running = [await stack.enter_async_context(start) for start in starts]
        yield _Load(running, plan)


async def _measure_playing(load: _Load, plan: Plan) -> dict[str, list[Cost]]:
    await load.add_groups(min(_LIGHT_LOAD_GROUPS, plan.wave_size))
    light = await load.measure(Group.type_guess, wave_size=1)
    await load.add_groups(_WAVES_PER_CYCLE * plan.wave_size - load.group_count)
    typed = await load.measure(Group.type_guess, plan.wave_size)
    await load.stagger_drafts()
    pressed = await load.measure(Group.press_button, plan.wave_size)
    return {
        "CPU time per typed guess, heavy load": typed,
        "CPU time per button press, heavy load": pressed,
        "CPU time per typed guess, light load": light,
    }


class _Load:
    """Sends identical waves of updates to several bots."""

    def __init__(self, bots: Sequence[RunningBot], plan: Plan) -> None:
        self.group_count = 0
        self._groups: dict[RunningBot, list[Group]] = {bot: [] for bot in bots}
        self._plan = plan
        self._next_cycle_s = 0.0

    async def add_groups(self, count: int) -> None:
        async def add(bot: RunningBot) -> None:
            self._groups[bot] += await bot.open_groups(count)

        await asyncio.gather(*(bot.watch(add(bot)) for bot in self._groups))
        # Replies alternate between editing and resending the board. Offset half of the groups,
        # so that every cycle has the same mix.
        await self._send_wave(Group.type_guess, slice(self.group_count, None, 2))
        self.group_count += count

    async def stagger_drafts(self) -> None:
        """Prefill the drafts, so that a sixth of the presses in every wave submit a guess."""
        for length in range(PRESSES_PER_GUESS):
            for _ in range(length):
                await self._send_wave(Group.press_button, slice(length, None, PRESSES_PER_GUESS))

    async def measure(self, action: _Action, wave_size: int) -> list[Cost]:
        await self._run_cycles(action, wave_size, self._plan.cpu_warm_up_s)
        return await self._count_cpu(self._run_cycles(action, wave_size, self._plan.cpu_measure_s))

    async def add_players(self) -> list[Cost]:
        """Measure a burst of new players who open the daily puzzle."""

        async def open_puzzles(bot: RunningBot) -> None:
            users = [bot.telegram.user("Newcomer") for _ in range(self.group_count)]
            chats = [TimedChat(bot.telegram.private(user)) for user in users]
            await wait_for_replies([await it.send_command("/today", BOARD_ICON) for it in chats])

        async def open_all() -> int:
            await asyncio.gather(*(bot.watch(open_puzzles(bot)) for bot in self._groups))
            return self.group_count

        return await self._count_cpu(open_all())

    async def _count_cpu(self, work: Awaitable[int]) -> list[Cost]:
        """Await ``work``, which returns the operations per bot, and return their costs."""
        before = {bot: bot.read_cpu_times() for bot in self._groups}
        count = await work
        costs = []
        for bot, start in before.items():
            end = bot.read_cpu_times()
            total_ms = 1_000 * (end.total_s - start.total_s) / count
            valkey_ms = 1_000 * (end.valkey_s - start.valkey_s) / count
            costs.append(Cost(total_ms, valkey_ms))
        return costs

    async def _run_cycles(self, action: _Action, wave_size: int, duration_s: float) -> int:
        """Run complete cycles for at least ``duration_s``. Return the operations per bot."""
        count = 0
        ends_s = time.monotonic() + duration_s
        while time.monotonic() < ends_s:
            await asyncio.sleep(self._next_cycle_s - time.monotonic())
            self._next_cycle_s = time.monotonic() + _MIN_CYCLE_S
            for first in range(0, self.group_count, wave_size):
                await self._send_wave(action, slice(first, first + wave_size))
            count += self.group_count
        return count

    async def _send_wave(self, action: _Action, selection: slice) -> None:
        async def send(bot: RunningBot) -> None:
            requests = await asyncio.gather(*map(action, self._groups[bot][selection]))
            await wait_for_replies(requests)

        await asyncio.gather(*(bot.watch(send(bot)) for bot in self._groups))
