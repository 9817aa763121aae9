import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

import pytest

from engine.service.core import command_slots
from engine.service.core.command_slots import _SLOT_COUNT, CommandSlots
from testbed.waiting import wait_until


@asynccontextmanager
async def run_hanging_commands(
    slots: CommandSlots, tg_chat_ids: Iterable[int]
) -> AsyncIterator[list[int]]:
    """Start one command per chat ID. Yield a live list of those that have been given a slot."""
    started: list[int] = []
    finish = asyncio.Event()

    async def hang(tg_chat_id: int) -> None:
        async with slots.acquire(tg_chat_id):
            started.append(tg_chat_id)
            await finish.wait()

    async with asyncio.TaskGroup() as tasks:
        for tg_chat_id in tg_chat_ids:
            tasks.create_task(hang(tg_chat_id))
        await wait_until(lambda: started, "the first command starts")
        yield started
        finish.set()


async def test_flooding_chat_gets_only_one_slot() -> None:
    async with run_hanging_commands(CommandSlots(), [1] * 50 + [2]) as started:
        assert started == [1, 2]


async def test_hanging_commands_release_their_slots_once(monkeypatch: pytest.MonkeyPatch) -> None:
    slots = CommandSlots()
    tg_chat_ids = list(range(1, 2 * _SLOT_COUNT + 2))
    async with run_hanging_commands(slots, tg_chat_ids) as started:
        await wait_until(lambda: started == tg_chat_ids, "all commands start in order")

    monkeypatch.setattr(command_slots, "_MAX_HOLD_S", 600)
    async with run_hanging_commands(slots, tg_chat_ids) as started:
        assert len(started) == _SLOT_COUNT
