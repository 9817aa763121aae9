"""The measurements. Each treats the bot as a black box, and gives every bot the same load."""

import asyncio
import math
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from itertools import cycle
from statistics import fmean
from typing import Final

from benchmarks.comparison.bots import RunningBot
from benchmarks.crowd import PRESSES_PER_GUESS, offer
from benchmarks.typing_group import INTERVAL_S, Guess, TypingGroup
from testbed.rounds import live_boards

_FLOODERS: Final = 300
_MAX_GROUPS: Final = 2_000
_MAX_CPU_SHARE: Final = 0.9
_MAX_LAG_S: Final = 0.025
"""A quarter of a round trip. A generator that is later than this on average distorts the calls."""
_TICK_S: Final = 0.02


@dataclass(frozen=True, slots=True)
class Plan:
    """The size of the measurements.

    Attributes:
        opening_s: how long to add groups for typed guesses. A faster bot gets more of them, so
            that no group reaches its limit of 20 messages a minute.
        in_flight: how many guesses or presses await their answers at any time.
        steady_after_s: the warm-up for typed guesses. Codemojex deletes a board ten seconds after
            replacing it, so it has less work before that.
        patience_s: how long quiet groups still wait for answers after the load has ended.
        kill_rate: typed guesses a second before a kill.
    """

    opening_s: float = 10
    in_flight: int = 600
    quiet_groups: int = 100
    steady_after_s: float = 20
    warm_up_s: float = 3
    measure_s: float = 15
    patience_s: float = 10
    kills: int = 3
    kill_rate: float = 100


SMALLEST_PLAN: Final = Plan(
    opening_s=1,
    in_flight=12,
    quiet_groups=20,
    steady_after_s=0,
    warm_up_s=0.5,
    measure_s=1,
    patience_s=0.5,
    kills=1,
)


@dataclass(frozen=True, slots=True)
class Cell:
    """A result as the table shows it. ``value`` is None if ``text`` says why there is none."""

    text: str
    value: float | None = None


GENERATOR_LIMIT: Final = Cell("generator's limit")


async def measure_typing(bot: RunningBot, plan: Plan) -> Cell:
    """Measure how many typed guesses a second are answered, in the steady state."""
    groups = await _open_groups(bot, plan.in_flight)
    opening_ends_s = time.monotonic() + plan.opening_s
    while time.monotonic() < opening_ends_s and len(groups) < _MAX_GROUPS:
        groups += await _open_groups(bot, plan.in_flight // 3)
    # A group's answers alternate between an edit and a new board. Start half of them with each.
    await asyncio.gather(*map(_guess_and_wait, groups[::2]))
    resting = deque(groups)

    async def type_in_next_group() -> None:
        group = resting.popleft()
        await _guess_and_wait(group)
        resting.append(group)

    players = [type_in_next_group] * plan.in_flight
    return await _measure_rate(players, plan.steady_after_s, plan.measure_s)


async def measure_presses(bot: RunningBot, plan: Plan) -> Cell:
    """Measure how many presses a second get the right toast. Each group has one player."""
    tappers = [_Tapper(group) for group in await _open_groups(bot, plan.in_flight)]
    # *Guess* costs more than an emoji, so keep the players from pressing it all at once.
    head_starts = cycle(range(PRESSES_PER_GUESS))
    await asyncio.gather(*(tapper.press(next(head_starts)) for tapper in tappers))
    players = [tapper.press for tapper in tappers]
    return await _measure_rate(players, plan.warm_up_s, plan.measure_s)


async def measure_wait(bot: RunningBot, plan: Plan, flood_rate: int = 0) -> Cell:
    """Measure the p95 of quiet groups in seconds, beside a room's ``flood_rate`` guesses a second.

    Guesses are sent on a fixed schedule, so a slow bot doesn't get less load.
    """
    flooded, *quiet = await _open_groups(bot, 1 + plan.quiet_groups)
    await _guess_and_wait(flooded)  # a bot that never answers gets no figure
    flooded.chat.on_text = lambda _: None  # timing its guesses would overload the generator
    flooders = cycle([bot.telegram.user("Flooder") for _ in range(_FLOODERS)])

    async def flood() -> None:
        await flooded.type_guess(next(flooders))

    duration_s = plan.warm_up_s + plan.measure_s
    quiet_rate = len(quiet) / INTERVAL_S
    generator = _Generator()
    async with _running([generator.watch()]):
        guesses, _ = await asyncio.gather(
            _type_on_schedule(quiet, quiet_rate, duration_s), offer(flood, flood_rate, duration_s)
        )
    if generator.is_overloaded():
        return GENERATOR_LIMIT
    measured = guesses[round(quiet_rate * plan.warm_up_s) :]
    async with _running(guess.answered.wait() for guess in measured) as answers:
        await asyncio.wait(answers, timeout=plan.patience_s)
    return summarize_waits(measured)


def summarize_waits(guesses: Sequence[Guess]) -> Cell:
    """Return the p95 by nearest rank, or its lower bound if unanswered guesses may raise it."""
    by_wait = sorted(guesses, key=lambda guess: guess.wait_s)
    fastest = by_wait[: math.ceil(0.95 * len(guesses))]
    p95_s = fastest[-1].wait_s
    if any(guess.answered_s is None for guess in fastest):
        return Cell(f"over {p95_s:.1f} s", math.inf)
    return Cell(f"{p95_s:.2f} s", p95_s)


async def count_lost_guesses(bot: RunningBot, plan: Plan) -> Cell:
    """Kill the bot under load, start it again, and count the guesses that it never stores."""
    groups = await _open_groups(bot, plan.quiet_groups)
    for _ in range(plan.kills):
        await _type_on_schedule(groups, plan.kill_rate, plan.warm_up_s)
        bot.kill_and_restart()
        # Every bot stores a player's guesses in order, so these answers end the backlog.
        await asyncio.gather(*map(_guess_and_wait, groups))
    sent = sum(len(group.guesses) for group in groups)
    lost = sent - bot.count_stored_guesses()
    return Cell(f"{lost} of {sent:,}", lost)


class _Tapper:
    """A group's owner, who taps wrong guesses, and waits for each toast."""

    def __init__(self, group: TypingGroup) -> None:
        self._group = group
        self._labels: list[str] = []
        self._draft = ""

    async def press(self, count: int = 1) -> None:
        """Press the next buttons. A wrong toast is no answer, so the player waits for good."""
        chat = self._group.chat
        for _ in range(count):
            if not self._labels:
                self._labels = [*self._group.draw_wrong_guess(), "Guess"]
                self._draft = ""
            label = self._labels.pop(0)
            if label != "Guess":
                self._draft += label
            press = await chat.press(chat.owner, live_boards(chat)[-1], label)
            toast = await press.answer
            if self._draft not in toast:
                await asyncio.Event().wait()


class _Generator:
    """Watches this process, which is both the players and Telegram."""

    def __init__(self) -> None:
        self._began_s = time.monotonic()
        self._began_cpu_s = time.process_time()
        self._lags_s = [0.0]

    async def watch(self) -> None:
        while True:
            due_s = time.monotonic() + _TICK_S
            await asyncio.sleep(_TICK_S)
            self._lags_s.append(time.monotonic() - due_s)

    def is_overloaded(self) -> bool:
        """Whether this process has used almost a whole core, or its timers have run late."""
        cpu_share = (time.process_time() - self._began_cpu_s) / (time.monotonic() - self._began_s)
        return cpu_share > _MAX_CPU_SHARE or fmean(self._lags_s) > _MAX_LAG_S


async def _measure_rate(
    players: Sequence[Callable[[], Awaitable[None]]], warm_up_s: float, measure_s: float
) -> Cell:
    """Measure the answers a second, while each player acts again as soon as it has its answer."""
    answers = 0
    is_over = asyncio.Event()

    async def repeat(act: Callable[[], Awaitable[None]]) -> None:
        nonlocal answers
        while not is_over.is_set():
            await act()
            answers += 1

    async with _running(map(repeat, players)) as playing:
        await asyncio.sleep(warm_up_s)
        answers = 0
        began_s = time.monotonic()
        generator = _Generator()
        async with _running([generator.watch()]):
            await asyncio.sleep(measure_s)
        rate = answers / (time.monotonic() - began_s)
        is_overloaded = generator.is_overloaded()
        is_over.set()
        await asyncio.wait(playing)  # a bot that has left a player unanswered gets no figure
    if is_overloaded:
        return GENERATOR_LIMIT
    return Cell(f"{rate:,.0f}", rate)


async def _open_groups(bot: RunningBot, count: int) -> list[TypingGroup]:
    groups = [TypingGroup(bot.telegram, bot.database) for _ in range(count)]
    await asyncio.gather(*(group.open_round() for group in groups))
    return groups


async def _guess_and_wait(group: TypingGroup) -> None:
    guess = await group.type_guess(group.chat.owner)
    await guess.answered.wait()


async def _type_on_schedule(
    groups: Sequence[TypingGroup], rate: float, duration_s: float
) -> list[Guess]:
    """Let the groups take turns to type ``rate`` guesses a second. Don't wait for the answers."""
    turns = cycle(groups)
    guesses = []

    async def type_guess() -> None:
        group = next(turns)
        guesses.append(await group.type_guess(group.chat.owner))

    await offer(type_guess, rate, duration_s)
    return guesses


@asynccontextmanager
async def _running(
    coroutines: Iterable[Coroutine[None, None, object]],
) -> AsyncIterator[list[asyncio.Task[object]]]:
    """Run tasks beside a block, and cancel them at its end."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(coroutine) for coroutine in coroutines]
        yield tasks
        for task in tasks:
            task.cancel()
