"""A single FIFO queue, used as the baseline for fair queuing in the load test and the demo.

It is applied by monkeypatching, so it can't be enabled by a production setting.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Final
from unittest.mock import patch

from engine.lanes import NO_CAP, Admission, Depth, Inspector, Job, Lanes, Record, State, Submission

FIFO_GROUP: Final = "ROM00000000001"


class _FifoInspector(Inspector):
    """Also finds the jobs of a group in the FIFO lane, so that a round's end can wait for them."""

    async def browse(
        self, state: State, group: str | None = None, count: int = 100
    ) -> list[Record]:
        records = await super().browse(state, group, count)
        if group in {None, FIFO_GROUP}:
            return records
        shared = map(_unwrap_record, await super().browse(state, FIFO_GROUP, NO_CAP))
        records += [record for record in shared if record.group == group]
        return records[:count]

    async def depth(self, group: str) -> Depth:
        # Jobs move in this direction. In another order, one that moves on could be missed.
        scheduled = await self.browse(State.SCHEDULED, group, NO_CAP)
        waiting = await self.browse(State.WAITING, group, NO_CAP)
        in_flight = await self.browse(State.IN_FLIGHT, group, NO_CAP)
        return Depth(len(waiting), len(scheduled), len(in_flight))


class FifoLanes(Lanes):
    """A queue with an optional FIFO mode, in which all new jobs go into one uncapped lane.

    The mode is stored in Redis, so a change applies immediately in every process.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.inspector = _FifoInspector(self._scripts, self.ceiling)  # type: ignore[misc]

    async def switch(self, *, is_fifo: bool) -> None:
        """Turn FIFO mode on or off. Jobs that are already queued can still be claimed."""
        await self.server.run(("SET", f"{self._prefix}fifo", int(is_fifo)))

    async def is_fifo(self) -> bool:
        (switch,) = await self.server.run(("GET", f"{self._prefix}fifo"))
        return bool(switch == b"1")

    async def enqueue(self, *arguments: Any, **options: Any) -> Admission:
        if not await self.is_fifo():
            return await super().enqueue(*arguments, **options)
        (admission,) = await self._enqueue_in_one_lane([Submission(*arguments, **options)])
        return admission

    async def enqueue_many(
        self, submissions: Iterable[Submission], **options: Any
    ) -> list[Admission]:
        if not await self.is_fifo():
            return await super().enqueue_many(submissions, **options)
        return await self._enqueue_in_one_lane(submissions)

    async def claim(self, *arguments: Any, **options: Any) -> list[Job]:
        return [_unwrap(job) for job in await super().claim(*arguments, **options)]

    async def _enqueue_in_one_lane(self, jobs: Iterable[Submission]) -> list[Admission]:
        return await super().enqueue_many(map(_wrap, jobs), cap=NO_CAP, lane_cap=NO_CAP)


def _wrap(job: Submission) -> Submission:
    """Move a job's group and lane into its payload."""
    payload = f"{job.group} {job.lane or job.group} ".encode() + job.payload
    return replace(job, group=FIFO_GROUP, lane=None, payload=payload)


def _unwrap(job: Job) -> Job:
    if job.group != FIFO_GROUP:
        return job
    return job._replace(**_read_wrapped_fields(job.payload))


def _unwrap_record(record: Record) -> Record:
    return replace(record, **_read_wrapped_fields(record.payload))


def _read_wrapped_fields(wrapped: bytes) -> dict[str, Any]:
    group, lane, payload = wrapped.split(b" ", 2)
    return {"group": group.decode(), "lane": lane.decode(), "payload": payload}


@contextmanager
def replace_queues(kinds: Mapping[str, type[Lanes]]) -> Iterator[None]:
    """Patch how this process builds queues. ``kinds`` maps a queue's name to its class."""

    def build_queue(redis: Any, name: str, **options: Any) -> Lanes:
        kind = kinds.get(name, Lanes)
        return kind(redis, name, **options)

    with patch("bot.runtime.queues.Lanes", build_queue):
        yield
