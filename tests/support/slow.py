"""A pytest plugin that marks variants as slow, runs slow tests first, and counts skipped ones."""

from collections.abc import Generator, Sequence
from typing import Any, Final

import pytest

_LEFT_OUT: Final = pytest.StashKey[int]()
_FIRST_IDS: Final = pytest.StashKey[dict[str, str]]()
_COSTLY_SERVERS: Final = ("postgres", "program_server", "shared_browser")


def pytest_itemcollected(item: pytest.Item) -> None:
    """Leave only the first case of each ``slow_variants`` test in the main suite."""
    callspec = getattr(item, "callspec", None)
    if callspec and item.get_closest_marker("slow_variants"):
        first_id = item.parent.stash.setdefault(_FIRST_IDS, {}).setdefault(
            item.originalname, callspec.id
        )
        if callspec.id != first_id:
            item.add_marker(pytest.mark.slow)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start with the slow and long tests, so that the run does not end by waiting for one.

    Tests that need a costly server stay together, so that fewer processes have to start it.
    """
    items.sort(key=_name_costly_server, reverse=True)
    items.sort(key=_is_long, reverse=True)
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


def _is_long(item: pytest.Item) -> bool:
    return item.get_closest_marker("long") is not None


def _name_costly_server(item: pytest.Item) -> str:
    """Return the fixture of a test that takes seconds to start, or "" if it has none."""
    if "postgres" in item.name:  # a parameter, whose fixture is requested at run time
        return "postgres"
    fixtures = getattr(item, "fixturenames", ())
    return next((name for name in _COSTLY_SERVERS if name in fixtures), "")
