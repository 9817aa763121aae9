"""The demo's queue of guesses. ``python -m demo.guess_queue`` is ``codemojex`` with this queue."""

import asyncio
import time
from typing import Any, Final

from bot.cli.main import main
from engine.lanes import Job
from testbed.fifo import FifoLanes, replace_queues

_SCORED_PER_S: Final = 10
"""Even a busy machine reaches it. The page, static/index.html, quotes this figure."""


class GuessQueue(FifoLanes):
    """The lanes or one FIFO queue, which can be slowed down for all workers together."""

    async def slow_down(self, duration_s: float) -> None:
        """Hand out one guess a claim, at a fixed rate."""
        now = time.time()
        await self.server.run(("HSET", self._pace_key, "until", now + duration_s, "turn", now))

    async def claim(self, count: int, *arguments: Any, **options: Any) -> list[Job]:
        (until,) = await self.server.run(("HGET", self._pace_key, "until"))
        if until is None or float(until) < time.time():
            return await super().claim(count, *arguments, **options)
        (turn,) = await self.server.run(("HINCRBYFLOAT", self._pace_key, "turn", 1 / _SCORED_PER_S))
        await asyncio.sleep(float(turn) - time.time())
        # A blocking claim would save up turns while the queue is empty.
        return await super().claim(1, *arguments, **options | {"block": False})

    @property
    def _pace_key(self) -> str:
        return f"{self._prefix}pace"


if __name__ == "__main__":
    with replace_queues({"cm": GuessQueue}):
        main()
