"""Limits how many commands a process runs concurrently, so that they can't starve running games.

Fair queuing doesn't help when thousands of chats send one command each, because every chat is its
own tenant. Without a limit, their transactions would queue ahead of scoring and delivery for the
SQLite write lock or the PostgreSQL connection pool.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from typing import Final
from weakref import WeakValueDictionary

_SLOT_COUNT: Final = 4
_MAX_HOLD_S: Final = 0.5
"""Time after which a slow command releases its slot and continues without one.

Such a command is probably waiting for a row lock or the Bot API, and must not block other chats.
"""


class CommandSlots:
    """Two FIFO semaphores: one for private chats and one for groups.

    They are separate so that a burst of new players doesn't delay commands in groups.
    """

    def __init__(self) -> None:
        self._private_slots = asyncio.Semaphore(_SLOT_COUNT)
        self._group_slots = asyncio.Semaphore(_SLOT_COUNT)
        self._chat_locks = WeakValueDictionary[int, asyncio.Lock]()

    @asynccontextmanager
    async def acquire(self, tg_chat_id: int) -> AsyncIterator[None]:
        """Wait for a slot. A chat gets one slot at a time, however many commands it sends.

        Not reentrant: a nested call for the same chat would deadlock.
        """
        is_private = tg_chat_id > 0  # https://core.telegram.org/api/bots/ids
        slots = self._private_slots if is_private else self._group_slots
        async with self._chat_locks.setdefault(tg_chat_id, asyncio.Lock()):
            await slots.acquire()
            with ExitStack() as held:  # releases the slot once, on exit or when the timer fires
                held.callback(slots.release)
                timer = asyncio.get_running_loop().call_later(_MAX_HOLD_S, held.close)
                held.callback(timer.cancel)
                yield
