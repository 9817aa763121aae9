"""An SQLite file that several tasks and processes use."""

import asyncio

import pytest

from engine.store.database import Database


async def _write(database: Database) -> None:
    async with database.transaction():
        pass


async def test_writer_waiting_for_another_process_does_not_block_the_event_loop(
    migrated_database_url: str,
) -> None:
    ours = Database(migrated_database_url)
    theirs = Database(migrated_database_url)
    async with theirs.transaction():
        waiting = asyncio.create_task(_write(ours))
        await asyncio.sleep(0)
        async with ours.reading():
            assert not waiting.done()
    await waiting
    await ours.close()
    await theirs.close()


async def test_cancelled_writer_leaves_no_lock(migrated_database_url: str) -> None:
    ours = Database(migrated_database_url)
    theirs = Database(migrated_database_url)
    async with theirs.transaction():
        writer = asyncio.create_task(_write(ours))
        await asyncio.sleep(0)  # the writer now waits for the lock in a thread
        writer.cancel()
    with pytest.raises(asyncio.CancelledError):
        await writer
    await _write(theirs)
    await _write(ours)
    await ours.close()
    await theirs.close()
