"""Records application calls to Redis and SQL, and injects a fault into one of them.

The hooks patch redis-py and SQLAlchemy and identify call sites by stack trace, so new call sites
are discovered automatically.
"""

import asyncio
import hashlib
import re
import sqlite3
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from types import FrameType
from typing import Any, Final
from unittest.mock import patch
from weakref import WeakKeyDictionary

import greenlet
from redis.asyncio.client import Pipeline, PubSub
from redis.exceptions import (
    ConnectionError as RedisConnectionError,
    TimeoutError as RedisTimeoutError,
)
from sqlalchemy import Engine
from sqlalchemy.engine.default import DefaultDialect

from engine.batcher import Batcher
from tests.system.faults.clock import Clock

_ROOT: Final = f"{Path(__file__).parents[3]}/"
_PRODUCT: Final = (f"{_ROOT}bot/", f"{_ROOT}engine/")

Stack = tuple[str, ...]


class Failure(StrEnum):
    REJECTED = "fails before it runs"
    LOST = "runs but its response is lost"


@dataclass(frozen=True, slots=True)
class Site:
    """A call site: the type of call and the application stack frames, outermost first.

    If ``is_final`` is false, the call is read-only or is rolled back on failure, so a lost response
    is equivalent to a rejected call.
    """

    call: str
    stack: Stack
    is_final: bool

    @property
    def id(self) -> str:
        return hashlib.sha256(repr(self).encode()).hexdigest()[:8]


@dataclass(frozen=True, slots=True)
class Fault:
    """Fails the first call from a site, in or after a step of an action."""

    site: Site
    step: int
    failure: Failure


class Calls:
    """The calls of this process.

    Attributes:
        step: the number of the action's current step, or None while the action is prepared.
        fault: the fault that is still to come.
    """

    def __init__(self, clock: Clock) -> None:
        self.step: int | None = None
        self.fault: Fault | None = None
        self._steps_by_site: dict[Site, set[int]] | None = None
        self._clock = clock
        self._origins = WeakKeyDictionary[asyncio.Task[Any], Stack]()
        self._thread = threading.local()

    @property
    def has_failed(self) -> bool:
        return self.fault is None

    @contextmanager
    def installed(self, loop: asyncio.AbstractEventLoop) -> Iterator[None]:
        hooks: list[tuple[object, str, Callable[..., Any]]] = [
            (loop, "create_task", self._hook_task),
            (loop, "run_in_executor", self._hook_thread),
            (Pipeline, "execute", self._hook_redis),
            (PubSub, "get_message", _hook_subscription),
            (DefaultDialect, "do_execute", self._hook_statement),
            (DefaultDialect, "do_executemany", self._hook_statement),
            (DefaultDialect, "do_commit", self._hook_commit),
            (DefaultDialect, "do_rollback", self._clock.busy()),
            (Engine, "raw_connection", self._clock.busy()),
        ]
        with ExitStack() as stack:
            for owner, name, hook in hooks:
                stack.enter_context(patch.object(owner, name, hook(getattr(owner, name))))
            stack.enter_context(patch.object(Batcher, "__call__", _run_alone))
            yield

    @contextmanager
    def recording(self) -> Iterator[dict[Site, set[int]]]:
        """Collect the steps in which each site is called."""
        self._steps_by_site = {}
        try:
            yield self._steps_by_site
        finally:
            self._steps_by_site = None

    def _read_stack(self) -> Stack:
        """Return the product's frames, including those that started this task or thread."""
        if hasattr(self._thread, "origin"):
            return tuple(self._thread.origin)
        frames = _list_frames(sys._getframe())
        if parent := greenlet.getcurrent().parent:  # SQLAlchemy calls asyncpg from a greenlet
            frames = _list_frames(parent.gr_frame) + frames
        task = asyncio.current_task(asyncio.get_event_loop())
        return self._origins.get(task, ()) + frames if task else frames

    def _find_site(self, call: str, *, is_final: bool = True) -> Site:
        """Identify the call site. Reading the stack is slow, so do it only when needed."""
        may_fail = self.fault is not None and self.fault.site.call == call
        is_watched = may_fail or self._steps_by_site is not None
        return Site(call, self._read_stack() if is_watched else (), is_final)

    def _is_due(self, site: Site, failure: Failure) -> bool:
        """Record a call, and return whether it must fail in this way now."""
        is_from_bot = any(frame.startswith("bot/") for frame in site.stack)
        if self.step is None or not is_from_bot:
            return False
        if self._steps_by_site is not None:
            self._steps_by_site.setdefault(site, set()).add(self.step)
        fault = self.fault
        if fault and fault.site == site and fault.failure is failure and fault.step <= self.step:
            self.fault = None
            return True
        return False

    def _hook_task(self, create: Callable[..., asyncio.Task[Any]]) -> Callable[..., Any]:
        def create_task(coroutine: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
            task = create(coroutine, **options)
            if task.get_loop().is_running():
                self._origins[task] = self._read_stack()
            return task

        return create_task

    def _hook_thread(self, start: Callable[..., asyncio.Future[Any]]) -> Callable[..., Any]:
        def run_in_executor(executor: object, function: Callable[..., Any], *values: Any) -> Any:
            origin = self._read_stack()

            def run() -> Any:
                self._thread.origin = origin
                return function(*values)

            busy = ExitStack()
            busy.enter_context(self._clock.busy())
            future = start(executor, run)
            future.add_done_callback(lambda _: busy.close())
            return future

        return run_in_executor

    def _hook_redis(self, send: Callable[..., Any]) -> Callable[..., Any]:
        """The product's client sends every command in a pipeline."""

        async def execute(pipeline: Any, *values: Any, **options: Any) -> Any:
            commands = [command for command, _ in pipeline.command_stack]
            call = _describe_commands(commands)
            if self._is_due(self._find_site(call), Failure.REJECTED):
                raise RedisConnectionError("an injected fault")
            is_blocking = _remove_blocking_timeout(pipeline)
            with nullcontext() if is_blocking else self._clock.busy():
                replies = await send(pipeline, *values, **options)
            # A blocking call may have begun before the fault was set.
            if self._is_due(self._find_site(call), Failure.LOST):
                raise RedisTimeoutError("an injected fault")
            return replies

        return execute

    def _hook_statement(self, run: Callable[..., None]) -> Callable[..., None]:
        def execute(dialect: Any, cursor: Any, sql: str, parameters: Any, context: Any) -> None:
            connection = context.root_connection.connection
            verb = sql.split(maxsplit=1)[0]
            is_autocommit = dialect.is_async and connection.dbapi_connection.autocommit
            site = self._find_site(verb, is_final=is_autocommit and verb != "SELECT")
            with self._calling_sql(site, connection.driver_connection):
                run(dialect, cursor, sql, parameters, context)

        return execute

    def _hook_commit(self, run: Callable[..., None]) -> Callable[..., None]:
        def commit(dialect: Any, connection: Any) -> None:
            site = self._find_site("COMMIT")
            with self._calling_sql(site, connection.driver_connection):
                run(dialect, connection)

        return commit

    @contextmanager
    def _calling_sql(self, site: Site, driver: Any) -> Iterator[None]:
        """Inject any due fault: an SQLite disk error, or a closed or stalled PostgreSQL socket."""
        is_sqlite = isinstance(driver, sqlite3.Connection)
        if self._is_due(site, Failure.REJECTED):
            if is_sqlite:
                driver.rollback()
                raise _build_disk_error()
            driver.terminate()
        with self._clock.busy():
            yield
        if self._is_due(site, Failure.LOST):
            raise _build_disk_error() if is_sqlite else TimeoutError()


async def _run_alone(batcher: Batcher[Any, Any], request: object) -> Any:
    """Run a request in its caller's task: the stack of a shared batch shows no caller."""
    (result,) = await batcher._run([request])
    return result


def _hook_subscription(read: Callable[..., Any]) -> Callable[..., Any]:
    """Return a pong on read timeout, so that a clock jump doesn't look like a dead connection."""

    async def get_message(subscription: PubSub, **options: Any) -> Any:
        return await read(subscription, **options) or {"type": "pong"}

    return get_message


def _list_frames(frame: FrameType | None) -> Stack:
    frames = []
    while frame is not None:
        code = frame.f_code
        if code.co_filename.startswith(_PRODUCT):
            frames.append(f"{code.co_filename.removeprefix(_ROOT)}:{frame.f_lineno} {code.co_name}")
        frame = frame.f_back
    return tuple(reversed(frames))


def _describe_commands(commands: list[tuple[Any, ...]]) -> str:
    """Name the commands and their queue, since the workers of all queues have the same stack."""
    names = dict.fromkeys(str(command[0]) for command in commands)
    queues = dict.fromkeys(re.findall(r"emq:\{([^}]+)", str(commands)))
    return " ".join([*names, *queues])


def _remove_blocking_timeout(pipeline: Any) -> bool:
    """Let a BLPOP wait until ``Clock.skip`` wakes it. Return whether the pipeline has one."""
    for index, (command, options) in enumerate(pipeline.command_stack):
        if command[0] == "BLPOP":
            pipeline.command_stack[index] = ((*command[:-1], 0), options)
            return True
    return False


def _build_disk_error() -> sqlite3.OperationalError:
    error = sqlite3.OperationalError("disk I/O error")
    error.sqlite_errorcode = sqlite3.SQLITE_IOERR
    return error
