"""An SQLite file that several tasks and processes use."""

import asyncio
import threading

import pytest
import sqlalchemy as sa

from engine.store.database import Database
from testbed.waiting import TIMEOUT_S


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
        await asyncio.sleep(0)  # the writer now waits for the lock
        writer.cancel()
    with pytest.raises(asyncio.CancelledError):
        await writer
    await _write(theirs)
    await _write(ours)
    await ours.close()
    await theirs.close()


async def test_waiting_writer_can_be_cancelled_while_another_process_has_the_lock(
    migrated_database_url: str,
) -> None:
    ours = Database(migrated_database_url)
    theirs = Database(migrated_database_url)
    async with theirs.transaction():
        writer = asyncio.create_task(_write(ours))
        await asyncio.sleep(0)
        writer.cancel()
        await asyncio.sleep(0)
        assert writer.cancelled()
    await ours.close()
    await theirs.close()


async def test_writer_gives_up_if_another_process_keeps_the_lock(
    migrated_database_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.store.sqlite._LOCK_TIMEOUT_MS", 20)
    ours = Database(migrated_database_url)
    theirs = Database(migrated_database_url)
    async with theirs.transaction():
        with pytest.raises(sa.exc.OperationalError, match="locked"):
            await _write(ours)
    await ours.close()
    await theirs.close()


async def test_repeatedly_cancelled_commit_keeps_its_connection_until_it_ends(
    migrated_database_url: str,
) -> None:
    database = Database(migrated_database_url)
    may_commit = threading.Event()

    def wait_for_disk(_: sa.Connection) -> None:
        may_commit.wait(TIMEOUT_S)

    sa.event.listen(sa.Engine, "commit", wait_for_disk)
    writer = asyncio.create_task(_write(database))
    for _ in range(5):
        await asyncio.sleep(0)
        writer.cancel()
    is_done_early = writer.done()
    may_commit.set()
    await asyncio.wait([writer])
    sa.event.remove(sa.Engine, "commit", wait_for_disk)
    assert not is_done_early
    assert writer.cancelled()
    await database.close()
