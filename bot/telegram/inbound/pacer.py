"""Decides when the updates that a process has claimed may start.

The lanes share out claims, but a process holds many claims at once, each with up to a hundred
updates. If they all started together, every iteration of the event loop would be long, and a quiet
room's guess needs dozens of iterations until its answer. Beside twenty chats that tap, pacing makes
that answer over ten times faster.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

_ITERATIONS_PER_UPDATE: Final = 4
"""Iterations of the event loop between two starts. On an idle loop they take microseconds."""

WaitForTurn = Callable[[], Awaitable[None]]


class StartPacer:
    """Lets updates start one at a time, by weighted round-robin among chats.

    It has no fixed rate, and updates that have started run concurrently.
    """

    def __init__(self) -> None:
        self._line = asyncio.Lock()  # its waiters are served first in, first out

    def build_waiter(self, weight: int) -> WaitForTurn:
        """Return the function that each of a chat's updates awaits before it starts."""
        places_in_line = asyncio.Semaphore(weight)
        return partial(self._wait_for_turn, places_in_line)

    async def _wait_for_turn(self, places_in_line: asyncio.Semaphore) -> None:
        async with places_in_line, self._line:
            for _ in range(_ITERATIONS_PER_UPDATE):
                await asyncio.sleep(0)
