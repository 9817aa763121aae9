"""Tracks the failed calls of one worker."""

import time
from collections.abc import Iterable
from typing import Final

from cachetools import LRUCache

from engine.lanes.jobs import Job

_MEMORY_S: Final = 60
"""A group counts as failing for at least this long, because a lock may come and go."""


class Failures:
    """Remembers which groups have failed on this worker, and whether the worker may be sick.

    Attributes:
        may_be_sick: whether a call has failed slowly, and no call has succeeded since it began.
    """

    def __init__(self) -> None:
        self._failed_at_s = LRUCache[str, float](10_000)
        self._last_success_s = 0.0
        self.may_be_sick = False

    def record_success(self, jobs: Iterable[Job]) -> None:
        """Forget the old failures of these jobs' groups."""
        self._last_success_s = time.monotonic()
        self.may_be_sick = False
        for group in self.find_failing_groups(jobs):
            if self._last_success_s - self._failed_at_s[group] > _MEMORY_S:
                del self._failed_at_s[group]

    def record_failure(self, jobs: Iterable[Job], started_s: float, *, is_slow: bool) -> None:
        """Remember a failed call that began at a time of the monotonic clock."""
        for job in jobs:
            self._failed_at_s[job.group] = time.monotonic()
        if is_slow and self._last_success_s < started_s:
            self.may_be_sick = True

    def find_failing_groups(self, jobs: Iterable[Job]) -> set[str]:
        """Return the failing groups among the groups of these jobs."""
        if not self._failed_at_s:
            return set()
        return {job.group for job in jobs if job.group in self._failed_at_s}
