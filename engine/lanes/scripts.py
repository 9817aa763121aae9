"""Calls the scripts in ``lua/`` for one queue."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import batched
from typing import Any, Final

from engine.lanes.server import Command, Server, load_script_sha

SCRIPT_BATCH_SIZE: Final = 1_000
"""The maximum number of jobs or groups per script call.

Scripts block Redis while they run, and Lua's ``unpack`` is limited to about 8,000 values.
"""


@dataclass(frozen=True, slots=True)
class Scripts:
    """Runs Lua scripts against one queue. ``verb`` is the name of a script in ``lua/``."""

    server: Server
    prefix: str
    """The prefix for all Redis keys in the queue."""

    def build_call(self, verb: str, *args: str | bytes | int) -> Command:
        """Build the EVALSHA command for a script, so that it can be pipelined with `Server.run`."""
        return ("EVALSHA", load_script_sha(verb), 1, self.prefix, *args)

    async def run(self, verb: str, *args: str | bytes | int) -> Any:
        """Run one script, and return its reply."""
        (reply,) = await self.server.run(self.build_call(verb, *args))
        return reply


def split_for_scripts[T](items: Iterable[T]) -> Iterator[Sequence[T]]:
    """Split items into batches that fit one script call."""
    return batched(items, SCRIPT_BATCH_SIZE, strict=False)
