from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from engine.service.core import command_slots
from engine.service.core.context import Services


@asynccontextmanager
async def occupy_slots(services: Services, *, is_private: bool) -> AsyncIterator[None]:
    """Hold every command slot for private chats, or for groups, until the block ends."""
    sign = 1 if is_private else -1
    async with AsyncExitStack() as stack:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(command_slots, "_MAX_HOLD_S", 600)
            for number in range(command_slots._SLOT_COUNT):
                await stack.enter_async_context(
                    services.command_slots.acquire(sign * (900 + number))
                )
        yield
