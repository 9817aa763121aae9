"""Plays an action without a fault, and then once with each fault."""

import asyncio
import random
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Final
from unittest.mock import patch

from redis import Redis

from bot.telegram.client.rate_limiter import _ChatLimit
from tests.system.faults.actions import ACTIONS, POLLING_ACTIONS, rest
from tests.system.faults.calls import Calls, Failure, Fault, Site
from tests.system.faults.clock import Clock
from tests.system.faults.stage import Servers, Stage, open_stage
from tests.system.faults.state import State, read_state

_SWEEPS: Final = 4
"""Background loop iterations after an action. Twice as many are allowed after a fault."""
_HOUR_S: Final = 3_600
_NO_LIMIT: Final = _ChatLimit(calls=20, window_ms=1, gap_ms=0)

ChooseFaults = Callable[[list[Fault]], list[Fault]]


@dataclass(slots=True)
class Report:
    """Results for one action. ``missed`` lists faults that never triggered, as in a rare retry."""

    sites: int = 0
    faults: int = 0
    missed: list[Fault] = field(default_factory=list)
    findings: list[str] = field(default_factory=list)


class Matrix:
    """Tries faults on a migrated database. Use ``open_matrix``."""

    def __init__(self, runner: asyncio.Runner, servers: Servers, seed: str) -> None:
        self._runner = runner
        self._servers = servers
        self._seed = seed

    def run(self, action: str, choose: ChooseFaults) -> Report:
        """Try the faults of an action that ``choose`` selects."""
        return self._runner.run(self._run(action, choose))

    async def _run(self, action: str, choose: ChooseFaults) -> Report:
        start_bot = partial(open_stage, self._servers, is_polling=action in POLLING_ACTIONS)
        async with AsyncExitStack() as stack:
            stage = await stack.enter_async_context(start_bot())
            clean, faults = await self._record(stage, action)
            chosen = choose(faults)
            report = Report(sites=len({fault.site for fault in chosen}))
            for fault in chosen:
                problems = await self._try_fault(stage, action, fault, clean)
                if self._servers.calls.has_failed:
                    report.faults += 1
                else:
                    report.missed.append(fault)
                if problems:
                    report.findings.append(self._describe(action, fault, problems))
                    await stack.aclose()  # the bot may be stuck
                    stage = await stack.enter_async_context(start_bot())
        return report

    async def _record(self, stage: Stage, action: str) -> tuple[State, list[Fault]]:
        """Run an action without faults. Return the final state and the faults to inject."""
        calls = self._servers.calls
        calls.fault = None
        await stage.clear()
        await ACTIONS[action](stage)  # warm-up, because loading scripts makes extra calls
        await stage.clear()
        with calls.recording() as idle_sites:
            await rest(stage)
        await stage.clear()
        with calls.recording() as steps_by_site:
            await ACTIONS[action](stage)
            for _ in range(_SWEEPS):
                await stage.run_sweeps()
        faults = []
        for site, steps in steps_by_site.items():
            is_sweep = site in idle_sites and ACTIONS[action] is not rest
            if not is_sweep:
                faults += self._list_faults(site, steps)
        return await read_state(stage), sorted(faults, key=lambda fault: fault.site.id)

    def _list_faults(self, site: Site, steps: set[int]) -> list[Fault]:
        """List the faults for a call site, in a randomly chosen step that reaches it."""
        step = random.Random(f"{self._seed} {site.id}").choice(sorted(steps))
        failures = list(Failure) if site.is_final else [Failure.REJECTED]
        return [Fault(site, step, failure) for failure in failures]

    async def _try_fault(self, stage: Stage, action: str, fault: Fault, clean: State) -> list[str]:
        calls = self._servers.calls
        await stage.clear()
        calls.fault = fault
        try:
            await ACTIONS[action](stage)
        except (AssertionError, LookupError, ValueError) as error:  # a button may be missing
            return [f"step {calls.step} ended with {error!r}"]
        for sweeps in range(2 * _SWEEPS):
            may_end = calls.has_failed or sweeps >= _SWEEPS  # or a sweep may still reach the site
            if may_end and not (await read_state(stage)).list_differences(clean):
                return []
            await stage.run_sweeps()
        return (await read_state(stage)).list_differences(clean)

    def _describe(self, action: str, fault: Fault, problems: list[str]) -> str:
        site = fault.site
        database = "sqlite" if self._servers.database_url.startswith("sqlite") else "postgres"
        options = f"--seed {self._seed} --database {database} --action {action} --site {site.id}"
        lines = [
            f"{action}, step {fault.step}: {site.call} {fault.failure}",
            *(f"    at {frame}" for frame in site.stack),
            *(f"  {problem}" for problem in problems),
            f"  To reproduce: .venv/bin/python -m tests.system.faults {options}",
        ]
        return "\n".join(lines)


@contextmanager
def open_matrix(redis_url: str, database_url: str, seed: str) -> Iterator[Matrix]:
    """Stop this process's clock, and hook its calls. Every round gets the same secret code."""
    # Start on the hour, so that no run crosses midnight or a digest time.
    start_s = (int(time.time()) // _HOUR_S + 3) * _HOUR_S
    with Redis.from_url(redis_url) as redis:
        clock = Clock(redis)
        calls = Calls(clock)
        with (
            clock.installed(),
            # The runner joins its threads with a timeout when it closes. The virtual clock
            # would skip to that timeout whenever joining takes over a millisecond.
            patch("asyncio.constants.THREAD_JOIN_TIMEOUT", None),
            asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner,
            calls.installed(runner.get_loop()),
            patch("random.SystemRandom", lambda: random.Random(0)),
            # The rate limiter makes its calls, but no message waits for it.
            patch("bot.telegram.client.rate_limiter._GROUP_LIMIT", _NO_LIMIT),
            patch("bot.telegram.client.rate_limiter._PRIVATE_LIMIT", _NO_LIMIT),
        ):
            servers = Servers(redis, redis_url, database_url, clock, calls, start_s)
            yield Matrix(runner, servers, seed)
