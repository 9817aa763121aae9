"""``make compare``: plays the same evening on two versions, and prints where they differ.

Each scene is played in several groups, because some are races, and a result must differ in most
of them. Both versions run with this checkout's dependencies,
concurrently, by polling and then with a webhook. Exits with status 1 if anything differs.
"""

import argparse
import asyncio
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import uvloop

from bot.runtime.logs import configure_logs
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram, Fault
from testbed.installation import Installation, choose_public_settings
from tests.support.bugs import find_bugs, read_logs
from tests.system.differential.scenes import Scene, Timing, generate_evening
from tests.system.differential.table import Table

_ROOT: Final = Path(__file__).parents[3]
_COPIES: Final = 8
_MIN_GAP: Final = 6
"""An outcome differs if it occurs in this many more copies. A coin toss does so once in 240."""
_LOOKUP_MS: Final = 6_000
_SETTLE_S: Final = 8
_SLOWDOWN: Final = 4
_MIN_SLOWDOWN_S: Final = 3
"""A reply is slower if it takes ``_SLOWDOWN`` times as long, and at least this much longer."""


@dataclass(slots=True)
class Outcomes:
    """What the copies of one scene showed, by name of the fact or step."""

    facts: dict[str, Counter[str]] = field(default_factory=lambda: defaultdict(Counter))
    latencies_s: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))


def _describe(counts: Counter[str]) -> str:
    return " or ".join(f"{value} ({count}x)" for value, count in counts.most_common())


def list_differences(old: Outcomes, new: Outcomes) -> Iterator[str]:
    """Describe each result that differs in most copies."""
    for name, counts in old.facts.items():
        others = new.facts[name]
        if any(abs(counts[value] - others[value]) >= _MIN_GAP for value in counts | others):
            yield f"{name}: {_describe(counts)} -> {_describe(others)}"
    for name in sorted(old.latencies_s.keys() & new.latencies_s.keys()):
        before, after = old.latencies_s[name], new.latencies_s[name]
        for fast_s, slow_s in ((max(before), min(after)), (max(after), min(before))):
            if slow_s > max(fast_s * _SLOWDOWN, fast_s + _MIN_SLOWDOWN_S):
                yield f"latency of {name}: {min(before):.1f} s -> {min(after):.1f} s"


async def _stagger(
    tables: Sequence[Table], seconds: int, act: Callable[[Table], Awaitable[None]]
) -> None:
    """Spread the groups over ``seconds``, so that they don't overload the bot."""
    async with asyncio.TaskGroup() as tasks:
        for table in tables:
            tasks.create_task(act(table))
            await asyncio.sleep(seconds / len(tables))


async def _play_live(table: Table) -> None:
    timing = table.scene.timing
    if timing is Timing.SLOW_LOOKUP:
        fault = Fault("getChatAdministrators", table.chat, delay_ms=_LOOKUP_MS)
        table.chat.telegram.faults.append(fault)
    await table.open_round()
    if timing is Timing.DEADLINE:
        await asyncio.sleep(60 + 7)  # a round ends within five seconds
    await table.play()


async def _play_evening(installation: Installation, tables: Sequence[Table]) -> None:
    """Play with ``up``. Kill it before a deadline, and continue with a worker and a bot."""

    def select(*timings: Timing) -> list[Table]:
        return [table for table in tables if table.scene.timing in timings]

    await installation.start("up")
    await _stagger(select(Timing.DEADLINE_IN_RESTART), 4, Table.open_round)
    expiry = asyncio.create_task(asyncio.sleep(60 + 3))
    await _stagger(select(Timing.RESTART, Timing.BURST), 6, Table.open_round)
    live = asyncio.create_task(_stagger(select(Timing.SLOW_LOOKUP, Timing.PACED), 10, _play_live))
    await asyncio.sleep(8)  # the next rounds expire after the restart
    late = asyncio.create_task(_stagger(select(Timing.DEADLINE), 6, _play_live))
    await live
    await _stagger(select(Timing.BURST), 20, Table.play)  # a busy bot would hide their races
    await asyncio.sleep(1)
    installation.kill("up")
    await installation.start("worker")
    await expiry
    for timing in (Timing.DEADLINE_IN_RESTART, Timing.RESTART):
        await _stagger(select(timing), 1, Table.play)
    await installation.start("bot")
    await late
    await _wait_for_last_reply(tables)


async def _wait_for_last_reply(tables: Sequence[Table]) -> None:
    """Wait until no step has got a reply for ``_SETTLE_S``. Some steps never get one."""

    def count_replies() -> int:
        return sum(len(table.read_latencies_s()) for table in tables)

    while True:
        count = count_replies()
        await asyncio.sleep(_SETTLE_S)
        if count_replies() == count:
            return


async def _observe(
    installation: Installation, source: Path, update_mode: str, scenes: Sequence[Scene]
) -> dict[Scene, Outcomes]:
    async with FakeTelegram(is_unlimited=True) as telegram:
        settings = choose_public_settings(update_mode) | {"CODEMOJEX_CALLS_PER_SECOND": "0"}
        installation.database_url = f"sqlite:///{installation.home}/game.sqlite"
        installation.configure(telegram.url, telegram.token, PYTHONPATH=str(source), **settings)
        database = Database(installation.database_url)
        tables = [Table(telegram, database, scene) for scene in [*scenes] * _COPIES]
        outcomes = defaultdict[Scene, Outcomes](Outcomes)
        try:
            await _play_evening(installation, tables)
            for table in tables:
                for name, value in (await table.read_facts()).items():
                    outcomes[table.scene].facts[name][value] += 1
                for name, latency_s in table.read_latencies_s().items():
                    outcomes[table.scene].latencies_s[name].append(latency_s)
        finally:
            await database.close()
            await asyncio.to_thread(installation.stop)
    return outcomes


def _compare(sources: Sequence[Path], update_mode: str, scenes: Sequence[Scene]) -> int:
    """Print the differences in one update mode, and return their number."""
    with ExitStack() as stack:
        homes = [Path(stack.enter_context(tempfile.TemporaryDirectory())) for _ in sources]
        installations = [stack.enter_context(Installation(home)) for home in homes]

        async def observe_both() -> list[dict[Scene, Outcomes]]:
            pairs = zip(installations, sources, strict=True)
            return await asyncio.gather(*(_observe(*pair, update_mode, scenes) for pair in pairs))

        old, new = uvloop.run(observe_both())
        found = {str(scene): list(list_differences(old[scene], new[scene])) for scene in scenes}
        found["In the log of the new version"] = list(find_bugs(read_logs(homes[1])))
    for title, differences in found.items():
        if differences:
            sys.stdout.write("\n  ".join([f"[{update_mode}] {title}", *differences]) + "\n")
    sys.stdout.flush()
    return sum(map(len, found.values()))


def _export(commit: str, directory: Path) -> Path:
    archive = subprocess.run(
        ["git", "archive", commit], cwd=_ROOT, stdout=subprocess.PIPE, check=False
    )
    if archive.returncode:
        sys.exit(f"cannot export {commit!r}; name a commit or tag of this repository")
    subprocess.run(["tar", "-xC", directory], input=archive.stdout, check=True)
    return directory


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.system.differential", description=__doc__
    )
    parser.add_argument("old", help="the commit to compare with")
    parser.add_argument("new", nargs="?", help="a commit to use instead of this checkout")
    parser.add_argument("--seed", default="0", help="selects another evening")
    options = parser.parse_args()
    configure_logs("error", "console")
    scenes = generate_evening(options.seed)
    with tempfile.TemporaryDirectory() as old, tempfile.TemporaryDirectory() as new:
        sources = [_export(options.old, Path(old))]
        sources.append(_export(options.new, Path(new)) if options.new else _ROOT)
        count = sum(_compare(sources, mode, scenes) for mode in ("polling", "webhook"))
    sys.stdout.write(f"{len(scenes)} scenes in each update mode: {count} differences\n")
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
