"""A pytest plugin: a test that fails neither hangs the run nor leaves processes behind."""

import signal
from collections.abc import Generator
from contextlib import suppress
from typing import Any, Final

import psutil
import pytest

_SETTINGS: Final = pytest.StashKey[Any]()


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
def pytest_runtest_call() -> Generator[None, None, None]:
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
