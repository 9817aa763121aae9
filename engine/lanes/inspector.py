"""Read-only queries on a queue."""

import heapq
import sys
from collections.abc import AsyncGenerator, Iterable, Sequence
from typing import Any, Final

from engine import ids
from engine.lanes.jobs import (
    Depth,
    GroupStats,
    Record,
    State,
    Stats,
    check_range,
    find_job_id,
    find_pending_seq,
    parse_record,
)
from engine.lanes.scripts import SCRIPT_BATCH_SIZE, Scripts, split_for_scripts

_KEYS: Final = {State.SCHEDULED: "schedule", State.IN_FLIGHT: "active", State.DEAD: "dead"}


class Inspector:
    """Provides job counts, job listings and the queue clock. Available as `Lanes.inspector`."""

    def __init__(self, scripts: Scripts, default_ceiling: int) -> None:
        self._scripts = scripts
        self._server = scripts.server
        self._prefix = scripts.prefix
        self._default_ceiling = default_ceiling

    async def now_us(self) -> int:
        """Return the monotonic queue time in Unix microseconds, as used for `Job.seq`."""
        return int(await self._scripts.run("now"))

    async def read_clock_lead_us(self) -> int:
        """Return the offset of the queue clock from the Redis system clock.

        The offset is 0 unless the system clock was set back. Every script that advances the queue
        clock updates it, including `now_us`.
        """
        (ahead_us,) = await self._server.run(("HGET", f"{self._prefix}state", "ahead"))
        return int(ahead_us or 0)

    async def has_dedup_key(self, group: str, dedup: str) -> bool:
        """Return whether an idempotency key exists in a group, even if its job has completed."""
        (count,) = await self._server.run(("EXISTS", f"{self._prefix}d:{ids.check(group)}:{dedup}"))
        return bool(count)

    async def count_evicted_keys(self) -> int:
        """Return how many idempotency keys the queue has deleted because of ``max_dedup_keys``."""
        (count,) = await self._server.run(("HGET", f"{self._prefix}state", "evicted"))
        return int(count or 0)

    async def depth(self, group: str) -> Depth:
        """Count one group's jobs in one round trip, which is much cheaper than `stats`."""
        counts = await self._scripts.run("depth", ids.check(group))
        return Depth(*counts)

    def build_backlog_key(self, group: str) -> str:
        """Return the Redis key that stores when a group last had a backlog, as a `now_us` time.

        The key is set when an enqueue leaves 50 or more jobs waiting. If any jobs are waiting, it
        is also set when the group reaches a cap, is marked by `Lanes.hold` or is resumed. It
        expires after an hour. Use `read_keys` to fetch the keys for several queues in one round
        trip.
        """
        return f"{self._prefix}g:{group}:backlog"

    async def count_jobs(self) -> int:
        """Count the jobs in every state, including dead letters, with one command."""
        (count,) = await self._server.run(("HLEN", f"{self._prefix}jobs"))
        return int(count)

    async def count_lane(self, lane: str, groups: Iterable[str]) -> dict[str, int]:
        """Estimate the number of waiting jobs in a lane, for each of the given groups.

        Groups with a count of zero are omitted. Counts can be slightly too high.
        """
        ids.check(lane, argument="lane")
        depths: dict[str, int] = {}
        for batch in split_for_scripts(map(ids.check, groups)):
            counts = await self._scripts.run("count_lane", lane, *batch)
            depths.update(zip(batch, counts, strict=True))
        return {group: depth for group, depth in depths.items() if depth}

    async def find_oldest_us(self, state: State, group: str) -> int | None:
        """Return the lowest `Job.seq` for a group and state, or None if there are no such jobs.

        For states other than `State.WAITING`, only the first 1,000 jobs are checked.
        """
        if state is State.WAITING:  # these entries include `seq`, so skip loading the jobs
            entries = await self.read_entries(state, group)
            return min(map(find_pending_seq, entries), default=None)
        records = await self.browse(state, group, SCRIPT_BATCH_SIZE)
        return min((record.seq for record in records), default=None)

    async def find_stuck_groups(self, limit_ms: int) -> set[str]:
        """Return the IDs of stuck groups, as defined by `GroupStats.is_stuck`.

        Only groups that are on hold or have jobs in flight are checked. If more than 1,000 groups
        have jobs in flight, a random sample of 1,000 is used.
        """
        check_range("limit_ms", limit_ms, 0)
        in_flight, held = await self._server.run(
            ("ZRANDMEMBER", f"{self._prefix}gactive", SCRIPT_BATCH_SIZE),
            ("ZRANGE", f"{self._prefix}held", 0, -1),
        )
        groups = await self._describe_groups({group.decode() for group in in_flight + held})
        return {group.id for group in groups if group.is_stuck(limit_ms)}

    async def count_busy_groups(self) -> int:
        """Return the number of ready groups plus the number of groups with jobs in flight.

        In a non-exclusive queue, a group may be counted twice.
        """
        counts = await self._server.run(
            ("ZCARD", f"{self._prefix}served"), ("ZCARD", f"{self._prefix}gactive")
        )
        return sum(counts)

    async def count_due_jobs(self, within_ms: int) -> int:
        """Count the scheduled jobs that are due within ``within_ms``."""
        check_range("within_ms", within_ms, 0)
        until_us = await self.now_us() + within_ms * 1_000
        (count,) = await self._server.run(("ZCOUNT", f"{self._prefix}schedule", "-inf", until_us))
        return int(count)

    async def browse(
        self, state: State, group: str | None = None, count: int = 100
    ) -> list[Record]:
        """List up to ``count`` jobs in the given state.

        Waiting jobs are returned in queue order. Other jobs are ordered by `Record.at_ms`.

        Raises:
            BadId: If waiting jobs are requested without a ``group``.
        """
        entries = await self.read_entries(state, group, count)
        return await self._read_records(state, group, entries)

    async def browse_by_age(self, group: str) -> AsyncGenerator[list[Record]]:
        """Yield the waiting jobs of a group in pages, in the order in which they were enqueued."""
        entries = await self.read_entries(State.WAITING, group)
        for page in split_for_scripts(sorted(entries)):  # an entry starts with its `seq`
            yield await self._read_records(State.WAITING, group, page)

    async def sample_waiting(self, group: str, count: int) -> list[Record]:
        """List up to ``count`` waiting jobs of a group, evenly spaced in queue order."""
        check_range("count", count, 1, sys.maxsize)
        entries = await self.read_entries(State.WAITING, group, sys.maxsize)
        step = len(entries) / count
        if step > 1:
            entries = [entries[int(index * step)] for index in range(count)]
        return await self._read_records(State.WAITING, group, entries)

    async def _read_records(
        self, state: State, group: str | None, entries: Sequence[bytes]
    ) -> list[Record]:
        if not entries:
            return []
        job_ids = [find_job_id(entry, state) for entry in entries]
        stored, scores = await self._server.run(
            ("HMGET", f"{self._prefix}jobs", *job_ids),
            ("ZMSCORE", self._build_key(state, group), *entries),
        )
        records = []
        for job_id, job, score in zip(job_ids, stored, scores, strict=True):
            if job is not None and score is not None:  # None if the job changed state concurrently
                at_ms = 0 if state is State.WAITING else int(float(score)) // 1000
                records.append(parse_record(job_id, job, state, at_ms))
        return records

    async def stats(self, top: int = 10, groups: Iterable[str] = ()) -> Stats:
        """Return queue totals, with details for the ``top`` largest groups and for ``groups``.

        This reads every group that has waiting jobs. The totals are read last and atomically, so
        they include jobs that are claimed during the call.
        """
        check_range("top", top, 0, sys.maxsize)
        depths = await self.count_waiting_by_group()
        deepest = heapq.nlargest(top, depths, key=depths.__getitem__)
        shown = dict.fromkeys([*deepest, *map(ids.check, groups)])
        described = await self._describe_groups(shown)
        totals = await self._scripts.run("totals")
        waiting, scheduled, in_flight, dead, is_paused, wait_us, expirations, failures = totals
        return Stats(
            waiting=waiting,
            scheduled=scheduled,
            in_flight=in_flight,
            dead=dead,
            groups=len(depths),
            is_paused=bool(is_paused),
            longest_wait_ms=wait_us // 1000,
            expirations=expirations,
            failures=failures,
            deepest=tuple(described),
        )

    async def count_waiting_by_group(self) -> dict[str, int]:
        """Return the number of waiting jobs for each non-empty group, including blocked groups."""
        # Read all keys in one command, to avoid missing a group that moves between them.
        keys = [self._prefix + key for key in ("served", "gactive", "held", "paused")]
        (found,) = await self._server.run(("ZUNION", len(keys), *keys))
        counts = {}
        for groups in split_for_scripts(found):
            depths = await self._scripts.run("count_waiting", *groups)
            for group, waiting in zip(groups, depths, strict=True):
                if waiting:
                    counts[group.decode()] = waiting
        return counts

    async def find_groups_with_limits(self) -> set[str]:
        """Return the groups that are paused or have a custom ceiling, weight or cap."""
        found = await self._server.run(
            ("ZRANGE", f"{self._prefix}glimit", 0, -1),
            ("ZRANGE", f"{self._prefix}gweight", 0, -1),
            ("HKEYS", f"{self._prefix}gcap"),
            ("SMEMBERS", f"{self._prefix}paused"),
        )
        return {group.decode() for group in set().union(*found)}

    async def read_entries(
        self, state: State, group: str | None = None, count: int = sys.maxsize
    ) -> list[bytes]:
        """Return up to ``count`` raw sorted set members for a state, optionally for one group.

        See ``functions.lua`` for their format.
        """
        check_range("count", count, 0, sys.maxsize)
        if group is not None:
            ids.check(group, argument="group")
        if group is not None and state is not State.WAITING:
            return list(await self._scripts.run("read_entries", _KEYS[state], group, count))
        key = self._build_key(state, group)
        if count == 0:  # ZRANGE 0 -1 would return all entries
            return []
        (entries,) = await self._server.run(("ZRANGE", key, 0, count - 1))
        return list(entries)

    async def _describe_groups(self, groups: Iterable[str]) -> list[GroupStats]:
        described: list[GroupStats] = []
        for batch in split_for_scripts(groups):
            rows = await self._scripts.run("stats", *batch)
            described.extend(map(self._parse_group, batch, rows, strict=True))
        return described

    def _parse_group(self, group: str, row: list[Any]) -> GroupStats:
        waiting, in_flight, ceilings, weight, oldest_us, payload, lease_us, paused, failing = row
        ceiling, default_ceiling = (each or self._default_ceiling for each in ceilings)
        return GroupStats(
            id=group,
            waiting=waiting,
            in_flight=in_flight,
            ceiling=ceiling,
            default_ceiling=default_ceiling,
            weight=weight,
            oldest_ms=oldest_us // 1000,
            oldest_payload=payload,
            lease_ms=lease_us // 1000,
            is_paused=bool(paused),
            is_failing=bool(failing),
        )

    def _build_key(self, state: State, group: str | None) -> str:
        if state is State.WAITING:
            return f"{self._prefix}g:{ids.check(group, argument='group')}:pending"
        return self._prefix + _KEYS[state]
