"""Lets concurrent SQLite transactions share a commit, as PostgreSQL's group commit does.

SQLite has one writer, so a burst of commands would otherwise wait for the disk once per command.
Commands that commit together also share the Redis round trips and the queries that follow.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    asynccontextmanager,
    contextmanager,
    suppress,
)
from typing import Final

import sqlalchemy as sa
from sqlalchemy.exc import SQLAlchemyError

from engine.retries import UnreachableError

MAX_MEMBERS: Final = 8
"""Limits how long the first member, and any other writer, waits for those that join later."""


class CommitGroup:
    """One ``transaction``, in which the members run in turn. The last one to leave commits it.

    Nobody waits for members that may still come, so a lone transaction commits immediately.
    """

    def __init__(
        self, transaction: Callable[[], AbstractAsyncContextManager[sa.Connection]]
    ) -> None:
        self._transaction = transaction
        self._stack = AsyncExitStack()
        self._connection: sa.Connection | None = None
        self._turn = asyncio.Lock()
        self._joined_count = 0
        self._active_count = 0
        self._has_changes = False
        self._error: Exception | None = None
        self._ended = asyncio.Event()

    @property
    def is_open(self) -> bool:
        """Whether a member is still running, and there is room for another."""
        return self._active_count > 0 and self._joined_count < MAX_MEMBERS

    @asynccontextmanager
    async def join(self) -> AsyncIterator[sa.Connection]:
        """Run the block, and wait for the commit. An error undoes only this block's changes.

        Raises:
            Exception: The error of the commit, or one that has rolled back the whole transaction,
                as a full disk may. Every member gets it.
        """
        self._joined_count += 1
        self._active_count += 1
        try:
            async with self._turn:
                self._raise_if_failed()
                if self._connection is None:
                    self._connection = await self._stack.enter_async_context(self._transaction())
                with self._savepoint(self._connection):
                    yield self._connection
        finally:
            self._active_count -= 1
            if not self._active_count:
                await self._end()
        await self._ended.wait()
        self._raise_if_failed()

    @contextmanager
    def _savepoint(self, connection: sa.Connection) -> Iterator[None]:
        """Unlike ``begin_nested``, this reuses one name, so no statement is compiled again."""
        self._run_or_fail(connection, "SAVEPOINT member")
        try:
            yield
        except BaseException as error:
            with suppress(SQLAlchemyError):
                self._run_or_fail(connection, "ROLLBACK TO member")
            if self._error is not None and isinstance(error, SQLAlchemyError):
                self._error = error  # it has made SQLite roll back everything, and names the cause
            raise
        self._run_or_fail(connection, "RELEASE member")
        self._has_changes = True

    def _run_or_fail(self, connection: sa.Connection, statement: str) -> None:
        """If a savepoint fails, the transaction is in an unknown state, and must not commit."""
        try:
            connection.exec_driver_sql(statement)
        except SQLAlchemyError as error:
            self._error = error
            raise

    async def _end(self) -> None:
        try:
            async with self._stack:
                self._raise_if_failed()
                if self._connection is not None and not self._has_changes:
                    self._connection.rollback()  # saves waiting for the disk
        except Exception as error:  # noqa: BLE001 - ``join`` raises it in every member
            self._error = error
        except asyncio.CancelledError:
            self._error = UnreachableError("the commit was interrupted, and may have succeeded")
            raise
        finally:
            self._ended.set()

    def _raise_if_failed(self) -> None:
        if self._error is not None:
            raise self._error
