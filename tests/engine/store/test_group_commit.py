"""Concurrent commands share a commit on SQLite, but succeed and fail alone."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
import sqlalchemy as sa

from engine.service.core.errors import is_transient
from engine.store import rooms, sqlite
from engine.store.database import Database
from engine.store.group_commit import MAX_MEMBERS
from engine.store.statements import Connection
from engine.store.tables import commands

Step = Callable[[Connection], Awaitable[object]]


@pytest.fixture
async def database(migrated_database_url: str) -> AsyncIterator[Database]:
    opened = Database(migrated_database_url)
    yield opened
    await opened.close()


@pytest.fixture
def commits(monkeypatch: pytest.MonkeyPatch) -> list[None]:
    counted: list[None] = []
    commit = sa.Connection.commit
    monkeypatch.setattr(sa.Connection, "commit", lambda self: counted.append(commit(self)))
    return counted


async def read_stored(database: Database) -> set[int]:
    async with database.reading() as sql:
        return set(map(int, (await sql.execute(sa.select(commands.c.request_id))).scalars()))


async def write(database: Database, number: int, then: Step | None = None) -> None:
    """Store a number, and check that it is committed when the block ends."""
    async with database.chat_transaction(number) as sql:
        await rooms.mark_processed(sql, str(number), 0)
        await asyncio.sleep(0)
        if then is not None:
            await then(sql)
    assert number in await read_stored(database)


async def write_all(database: Database, *steps: Step | None) -> list[BaseException | None]:
    writes = [write(database, number, step) for number, step in enumerate(steps)]
    return await asyncio.gather(*writes, return_exceptions=True)


async def reject(_: Connection) -> None:
    raise ValueError


@pytest.mark.parametrize(("count", "expected"), [(1, 1), (MAX_MEMBERS, 1), (MAX_MEMBERS + 1, 2)])
async def test_concurrent_commands_share_a_limited_commit(
    database: Database, commits: list[None], count: int, expected: int
) -> None:
    assert await write_all(database, *[None] * count) == [None] * count
    assert len(commits) == expected


@pytest.mark.parametrize("failing", [{0}, {1}, {2}, {0, 1}, {0, 1, 2}])
async def test_error_undoes_only_its_own_command(database: Database, failing: set[int]) -> None:
    errors = await write_all(database, *(reject if n in failing else None for n in range(3)))
    assert {n for n, error in enumerate(errors) if isinstance(error, ValueError)} == failing
    assert errors.count(None) == 3 - len(failing)
    assert await read_stored(database) == {0, 1, 2} - failing


@pytest.mark.parametrize("cancelled", [1, 2], ids=["running", "waiting"])
async def test_cancelled_command_leaves_the_others_committed(
    database: Database, cancelled: int
) -> None:
    is_running, may_end = asyncio.Event(), asyncio.Event()

    async def block(_: Connection) -> None:
        is_running.set()
        await may_end.wait()

    tasks = [asyncio.create_task(write(database, n, block if n == 1 else None)) for n in range(3)]
    await is_running.wait()
    assert await read_stored(database) == set()
    tasks.pop(cancelled).cancel()
    may_end.set()
    await asyncio.gather(*tasks)
    assert await read_stored(database) == {0, 1, 2} - {cancelled}


async def test_full_disk_fails_every_command_as_an_outage(database: Database) -> None:
    async def fill_disk(sql: Connection) -> None:
        await sql.execute(sa.text("PRAGMA max_page_count = 1"))
        await sql.execute(sa.text("INSERT INTO commands VALUES (hex(randomblob(99999)), 0)"))

    errors = await write_all(database, None, fill_disk, None)
    assert [error is not None and is_transient(error) for error in errors] == [True] * 3
    assert await read_stored(database) == set()
    assert await write_all(database, None) == [None]


async def test_failed_commit_fails_every_command(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: sa.Connection) -> None:
        raise OSError

    with monkeypatch.context() as patch:
        patch.setattr(sa.Connection, "commit", fail)
        assert [type(error) for error in await write_all(database, None, None)] == [OSError] * 2
    assert await read_stored(database) == set()
    assert await write_all(database, None) == [None]


async def test_interrupted_commit_makes_the_other_commands_retry(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def interrupt(_: object) -> None:
        raise asyncio.CancelledError

    monkeypatch.setattr(sqlite, "_run_on_thread", interrupt)
    first, last = await write_all(database, None, None)
    assert first is not None
    assert is_transient(first)
    assert isinstance(last, asyncio.CancelledError)
