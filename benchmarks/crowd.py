"""Helpers that generate concurrent load from many players."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from contextlib import asynccontextmanager
from typing import Final

from sqlalchemy import Table, func, select

from engine.store.database import Database
from testbed.player import Player
from testbed.waiting import wait_until

PLAYERS_PER_GROUP: Final = 4
_CONCURRENCY: Final = 100
"""Maximum number of concurrent webhook requests from Telegram."""


Action = Callable[[Player], Coroutine[None, None, None]]


async def act_in_turn(players: Iterable[Player], action: Action) -> None:
    """Run ``action`` once for each player, with limited concurrency."""
    waiting = iter(players)

    async def act() -> None:
        for player in waiting:
            await action(player)

    await asyncio.gather(*(act() for _ in range(_CONCURRENCY)))


async def wait_for_rows(database: Database, table: Table, count: int) -> None:
    async def has_rows() -> bool:
        async with database.reading() as sql:
            found = await sql.execute(select(func.count()).select_from(table))
            return bool(found.scalar_one() == count)

    await wait_until(has_rows, f"{table.name} has {count} rows", 300_000, poll_ms=100)


async def offer(
    action: Callable[[], Coroutine[None, None, object]], rate: float, duration_s: float
) -> None:
    """Start ``rate`` actions per second (open-loop load), and return when all have finished."""
    began_s = time.monotonic()
    async with asyncio.TaskGroup() as tasks:
        for number in range(round(rate * duration_s)):
            wait_s = began_s + number / rate - time.monotonic()
            if wait_s > 0:
                await asyncio.sleep(wait_s)
            tasks.create_task(action())


@asynccontextmanager
async def run_in_background(
    coroutines: Iterable[Coroutine[None, None, None]],
) -> AsyncIterator[None]:
    """Run the coroutines as tasks, and cancel them when the block exits."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(coroutine) for coroutine in coroutines]
        yield
        for task in tasks:
            task.cancel()
