"""Tracks handler failures within a worker."""

import time
from collections.abc import Iterable

from cachetools import LRUCache

from engine.lanes.jobs import Job


class Failures:
    """Tracks which jobs and groups have failed on this worker, and whether it may be unhealthy.

    Attributes:
        may_be_unhealthy: True if a handler call took a long time to fail, and no call has succeeded
            since it started.
    """

    def __init__(self) -> None:
        self._failing_ids = LRUCache[str, None](10_000)
        self._last_success_s = 0.0
        self.may_be_unhealthy = False

    def record_success(self, jobs: Iterable[Job]) -> None:
        """Mark the worker as healthy, and clear the failures for these jobs and their groups."""
        self._last_success_s = time.monotonic()
        self.may_be_unhealthy = False
        if not self._failing_ids:
            return
        for job in jobs:
            self._failing_ids.pop(job.id, None)
            self._failing_ids.pop(job.group, None)

    def record_failed_group(self, group: str) -> None:
        """Mark a group as failing until one of its jobs succeeds on this worker."""
        self._failing_ids[group] = None

    def record_failed_job(self, job: Job) -> None:
        """Mark a job as failing, so that its group is isolated whenever the job is claimed."""
        self._failing_ids[job.id] = None

    def record_slow_failure(self, started_s: float) -> None:
        """Mark the worker as possibly unhealthy, unless a call has succeeded since ``started_s``.

        ``started_s`` is the monotonic start time of the failed call.
        """
        if self._last_success_s < started_s:
            self.may_be_unhealthy = True

    def find_failing_groups(self, jobs: Iterable[Job]) -> set[str]:
        """Return the group IDs of jobs where either the job or its group is marked as failing."""
        failing = self._failing_ids
        if not failing:
            return set()
        return {job.group for job in jobs if job.group in failing or job.id in failing}
