"""Tracks the failed calls of one worker."""

import time
from collections.abc import Iterable

from cachetools import LRUCache

from engine.lanes.jobs import Job


class Failures:
    """Remembers what has failed on this worker, and whether the worker may be sick.

    Attributes:
        may_be_sick: whether a call has failed slowly, and no call has succeeded since it began.
    """

    def __init__(self) -> None:
        self._failing_ids = LRUCache[str, None](10_000)
        self._last_success_s = 0.0
        self.may_be_sick = False

    def record_success(self, jobs: Iterable[Job]) -> None:
        """Forget the failures of these jobs and of their groups."""
        self._last_success_s = time.monotonic()
        self.may_be_sick = False
        if not self._failing_ids:
            return
        for job in jobs:
            self._failing_ids.pop(job.id, None)
            self._failing_ids.pop(job.group, None)

    def record_failed_group(self, group: str) -> None:
        """Count a group as failing until one of its jobs succeeds here."""
        self._failing_ids[group] = None

    def record_failed_job(self, job: Job) -> None:
        """Count a job's group as failing in each claim that contains this job."""
        self._failing_ids[job.id] = None

    def record_slow_failure(self, started_s: float) -> None:
        """Note a call that began at a time of the monotonic clock, and took long to fail."""
        if self._last_success_s < started_s:
            self.may_be_sick = True

    def find_failing_groups(self, jobs: Iterable[Job]) -> set[str]:
        """Return the failing groups among the groups of these jobs."""
        failing = self._failing_ids
        if not failing:
            return set()
        return {job.group for job in jobs if job.group in failing or job.id in failing}
