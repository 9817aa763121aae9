"""A pytest plugin that runs slow tests first, or reports how many were deselected."""

from collections.abc import Generator, Sequence
from typing import Any, Final

import pytest

_LEFT_OUT: Final = pytest.StashKey[int]()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start with the slow tests, so that the run does not end by waiting for one.

    Tests that need a costly server stay together, so that fewer processes have to start it.
    """
    items.sort(key=_needs_costly_server, reverse=True)
    items.sort(key=_is_slow, reverse=True)


def pytest_deselected(items: Sequence[pytest.Item]) -> None:
    """Count the slow tests that are left out. xdist's workers pass the count on."""
    for item in filter(_is_slow, items):
        item.config.stash[_LEFT_OUT] = item.config.stash.get(_LEFT_OUT, 0) + 1
        getattr(item.config, "workeroutput", {})["left_out"] = item.config.stash[_LEFT_OUT]


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    output = getattr(node, "workeroutput", {})  # a process that has crashed has none
    if "left_out" in output:
        node.config.stash[_LEFT_OUT] = output["left_out"]


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> Generator[None]:
    """Print the count below pytest's own last line."""
    yield
    count = session.config.stash.get(_LEFT_OUT, 0)
    if count and session.config.getoption("markexpr") == "not slow":
        line = f"This run left out {count} slow tests. `make test-all` runs them too."
        session.config.get_terminal_writer().line(line)


def _is_slow(item: pytest.Item) -> bool:
    return item.get_closest_marker("slow") is not None


def _needs_costly_server(item: pytest.Item) -> bool:
    """Whether a test uses PostgreSQL or the CLI fork server, which take seconds to start."""
    fixtures = getattr(item, "fixturenames", ())
    return "program_server" in fixtures or "postgres" in fixtures or "postgres" in item.name
