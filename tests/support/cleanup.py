"""A pytest plugin: a test that fails neither hangs the run nor leaves processes behind."""

import asyncio
import signal
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import Any, Final

import psutil
import pytest
import uvloop

_SETTINGS: Final = pytest.StashKey[Any]()


def pytest_asyncio_loop_factories() -> dict[str, Callable[[], asyncio.AbstractEventLoop]]:
    """Run tests on uvloop, as in production, with support for pytest-timeout."""
    return {"uvloop": _create_loop}


def _create_loop() -> asyncio.AbstractEventLoop:
    loop = uvloop.new_event_loop()
    loop.set_exception_handler(_stop_after_timeout)
    return loop


def _stop_after_timeout(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Stop the loop on a test timeout, because uvloop only logs errors from signal handlers."""
    loop.default_exception_handler(context)
    if "handle" in context and isinstance(context.get("exception"), pytest.fail.Exception):
        loop.stop()


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> Generator[None, object, object]:
    """Repeat the timeout. A background task may swallow its exception, or cleanup may hang too."""
    result = yield
    item.stash[_SETTINGS] = settings
    if settings.method == "signal":
        signal.setitimer(signal.ITIMER_REAL, settings.timeout, settings.timeout / 4)
    return result


@pytest.hookimpl(trylast=True)
def pytest_exception_interact(node: pytest.Item | pytest.Collector) -> None:
    """Restart the timer for the teardown. pytest-timeout stops it when a test fails."""
    if _SETTINGS in node.stash:
        node.config.hook.pytest_timeout_set_timer(item=node, settings=node.stash[_SETTINGS])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    """Kill the processes that a failed test has started. Fixtures stop their own."""
    earlier = set(psutil.pids())  # much faster than listing our children
    try:
        yield
    except BaseException:
        for child in psutil.Process().children():
            if child.pid not in earlier:
                _kill_tree(child)
        raise


def _kill_tree(root: psutil.Process) -> None:
    with suppress(psutil.NoSuchProcess):
        children = root.children()
        root.kill()
        for child in children:
            _kill_tree(child)


def is_running(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False
