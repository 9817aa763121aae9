"""Calls the scripts in ``lua/`` for one queue."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from engine.lanes.server import Command, Server, load_script_sha

SCRIPT_BATCH_SIZE: Final = 1_000
"""The most jobs or groups in one call of a script.

A script blocks the server, and Lua's ``unpack`` is limited to about 8,000 values.
"""

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Scripts:
    """Runs the Lua scripts on one queue's keys. A verb is the name of a file in ``lua/``."""

    server: Server
    prefix: str
    """The beginning of all keys of the queue."""

    def build_call(self, verb: str, *args: str | bytes | int) -> Command:
        """Build a script's command, so that `Server.run` can send it together with others."""
        return ("EVALSHA", load_script_sha(verb), 1, self.prefix, *args)

    async def run(self, verb: str, *args: str | bytes | int) -> Any:
        """Run one script, and return its reply."""
        (reply,) = await self.server.run(self.build_call(verb, *args))
        return reply


def split_for_scripts(items: Iterable[_T]) -> Iterator[list[_T]]:
    """Split items into batches that fit one script call."""
    items = list(items)
    return (items[at : at + SCRIPT_BATCH_SIZE] for at in range(0, len(items), SCRIPT_BATCH_SIZE))
