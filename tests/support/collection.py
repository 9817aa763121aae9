"""A pytest plugin that lets parallel test processes share the work of compiling test modules.

In a new checkout, all of them would compile each module at the same time. With a lock, the first
one caches the bytecode, and the others load it.
"""

import fcntl
from collections.abc import Generator
from contextlib import suppress

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as source:
        with suppress(OSError):  # NFS locks only files that are open for writing
            fcntl.flock(source, fcntl.LOCK_EX)
        return (yield)
