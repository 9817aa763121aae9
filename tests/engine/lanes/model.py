"""A reference model of the queue in plain Python: one job at a time, not optimized.

The caller passes in the server's time and its random retry times.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence

from engine.lanes import Admission, Job, Settlement, Submission
from tests.engine.lanes.state import State

MAX_DUE_ENTRIES = 64
"""Maximum number of due jobs, expired holds and expired leases (each) handled per claim."""


class Model:
    """A queue; its ``state`` is what the server should hold."""

    def __init__(
        self,
        *,
        ceiling: int,
        cap: int,
        lane_cap: int,
        reserve_percent: int,
        max_attempts: int,
        jobs_per_cycle: int | None,
    ) -> None:
        """A queue with ``jobs_per_cycle`` is exclusive."""
        self.state = State()
        self._ceiling = ceiling
        self._jobs_per_cycle = jobs_per_cycle
        self._caps = cap, lane_cap
        self._reserve_percent = reserve_percent
        self._max_attempts = max_attempts
        self._visit: tuple[str, int] | None = None
        self.expirations = 0
        self.failures = 0
        self.is_paused = False
        self.due: dict[str, float] = {}
        """When failed jobs are due, by entry, as read from the server."""

    def enqueue(self, submissions: Sequence[Submission], first_seq: int) -> list[Admission]:
        admissions, groups = [], []
        for seq, it in enumerate(submissions, first_seq):
            admissions.append(self._admit(it, seq))
            if admissions[-1] is Admission.ENQUEUED:
                groups.append(it.group)
        self._join(groups, first_seq)
        return admissions

    def _admit(self, it: Submission, seq: int) -> Admission:
        state, lane = self.state, it.lane or it.group
        dedup_key = f"{it.group}:{it.dedup}"
        if it.job_id in state.jobs or dedup_key in state.dedups:
            return Admission.DUPLICATE
        caps = state.gcap.get(it.group, " " * 18)
        cap, lane_cap = (
            int(own) if own.strip() else other
            for own, other in zip((caps[:9], caps[9:]), self._caps, strict=True)
        )
        waiting = state.pending.get(it.group, [])
        if waiting:
            ahead = state.turns.get(it.group, {}).get(lane, 0) - self._turn(it.group, 0) + 1
            if ahead <= 0:
                cap += (cap * self._reserve_percent + 99) // 100
            last_turn = self._turn(it.group, 0) + lane_cap - 1
            counted = sum(turn <= last_turn for turn, _ in waiting)
            is_full = counted >= cap and not it.ignores_cap
            if is_full or (len(waiting) >= lane_cap and ahead >= lane_cap):
                return Admission.FULL
        note = f"\0{it.dedup}" if it.dedup else ""
        state.jobs[it.job_id] = f"{it.group}{lane}{seq}000{len(note):03}{note}{it.payload.decode()}"
        if it.dedup:
            state.dedups[dedup_key] = it.job_id
        if it.delay_ms:
            state.schedule[it.group + it.job_id] = seq + it.delay_ms * 1000
            return Admission.SCHEDULED
        self._append(it.job_id, seq)
        return Admission.ENQUEUED

    def claim(self, count: int, lease_ms: int, now: int, max_groups: int | None) -> list[str]:
        state = self.state
        self._process_due_entries(now)
        if self.is_paused or not state.ring:
            return []
        if self._jobs_per_cycle:
            head = state.ring[: min(count, max_groups or count)]
            quantum = self._choose_quantum(head, count, self._jobs_per_cycle)
            return self._claim_whole_visits(head, quantum, count, lease_ms, now)
        if self._visit and self._visit[0] != state.ring[0]:
            self._visit = None
        taken: list[str] = []
        while state.ring and len(taken) < count:
            group = state.ring[0]
            weight = int(state.gweight.get(group, 1))
            _, credit = self._visit or (group, weight)
            credit = min(credit, weight)
            taken.append(self._lease(group, lease_ms, now))
            state.served[group] = now
            self._visit = None if credit == 1 else (group, credit - 1)
            if not state.pending[group] or self._count_free_slots(group) <= 0:
                self._leave(group)
                self._visit = None
            elif not self._visit:
                state.ring.append(state.ring.pop(0))
            self._forget_if_idle(group)
        return taken

    def _choose_quantum(self, head: Sequence[str], count: int, jobs_per_cycle: int) -> int:
        state = self.state
        total = sum(state.gweight.get(group, 1) if group in head else 1 for group in state.ring)
        running = [lease[:14] for lease in state.active]
        heaviest = max(int(state.gweight.get(group, 1)) for group in [*head, *running])
        return min(math.ceil(jobs_per_cycle / total), max(count // heaviest, 8))

    def _claim_whole_visits(
        self, head: Sequence[str], quantum: int, count: int, lease_ms: int, now: int
    ) -> list[str]:
        """Claim one batch per group, stopping at the first batch that would exceed ``count``."""
        state = self.state
        taken: list[str] = []
        for group in head:
            share = quantum * state.gweight.get(group, 1)
            size = min(share, len(state.pending[group]), self._count_free_slots(group))
            if taken and len(taken) + size > count:
                break
            taken += [self._lease(group, lease_ms, now) for _ in range(int(min(size, count)))]
            self._leave(group)
            self._forget_if_idle(group)
        return taken

    def _lease(self, group: str, lease_ms: int, now: int) -> str:
        turn, entry = self.state.pending[group].pop(0)
        self.state.active[f"{group}{entry[16:]}{now}{turn:.0f}"] = now + lease_ms * 1000
        return entry[16:]

    def _process_due_entries(self, now: int) -> None:
        """Promote due jobs, end expired holds and reap expired leases."""
        state = self.state
        for entry in _find_due(state.schedule, now):
            del state.schedule[entry]
            self._append(entry[14:], now)
            self._join([entry[:14]], now)
        over = _find_due(state.held, now)
        for group in over:
            del state.held[group]
        self._join(over, now)
        expired = _find_due(state.active, now)
        self.expirations += len(expired)
        for lease in expired:
            del state.active[lease]
        failures = [self._read_failures(lease[14:28]) for lease in expired]
        may_keep_turn = bool(self._jobs_per_cycle) and self._max_attempts > 2
        at_limit = sum(count + 1 >= self._max_attempts for count in failures)
        spare_attempts = 1 if may_keep_turn and at_limit > 1 else 0
        for lease, count in zip(expired, failures, strict=True):
            if not self._max_attempts:
                self._return_to_turn(lease, now)
            elif may_keep_turn and count == 0:
                self._write_note(lease[14:28], 1, "lease expired")
                self.failures += 1
                self._return_to_turn(lease, now)
            else:
                self._fail(lease[:28], "lease expired", now, spare_attempts=spare_attempts)
        self._join([lease[:14] for lease in expired], now)

    def complete(self, jobs: Iterable[Job], now: int) -> None:
        groups = []
        for job in self._end(jobs):
            del self.state.jobs[job.id]
            groups.append(job.group)
        self._join(groups, now)

    def release(self, jobs: Iterable[Job], error: str, now: int) -> None:
        released = self._end(jobs)
        for job in released:
            if error:
                self._write_note(job.id, self._read_failures(job.id), error)
            self._return_to_turn(job.lease, now)
        self._join([job.group for job in released], now)

    def retry(self, job: Job, error: str, delay_ms: int | None, now: int) -> Settlement:
        if not self._end([job]):
            return Settlement.STALE
        is_dead = self._fail(job.group + job.id, error, now, delay_ms)
        self._join([job.group], now)
        return Settlement.DEAD_LETTERED if is_dead else Settlement.RETRIED

    def extend(self, jobs: Iterable[Job], lease_ms: int, now: int) -> list[Job]:
        held = [job for job in jobs if job.lease in self.state.active]
        for job in held:
            self.state.active[job.lease] = now + lease_ms * 1000
        return held

    def limit(self, group: str, ceiling: int | None, now: int) -> None:
        _set(self.state.glimit, group, ceiling)
        if self._count_free_slots(group) > 0:
            self._join([group], now)
        else:
            self._leave(group)

    def weight(self, group: str, weight: int | None) -> None:
        _set(self.state.gweight, group, weight)

    def cap(self, group: str, depth: int | None, lane_depth: int | None) -> None:
        caps = f"{'' if depth is None else depth:9}{'' if lane_depth is None else lane_depth:9}"
        self.state.gcap.pop(group, None)
        if caps.strip():
            self.state.gcap[group] = caps

    def hold(self, group: str, hold_ms: int, now: int) -> None:
        if "hurried" in self.state.turns.get(group, {}):
            return
        self.state.held[group] = now + hold_ms * 1000
        self._leave(group)

    def prioritize(self, group: str, starvation_limit_ms: int, now: int) -> None:
        self.state.held.pop(group, None)
        self._join([group], now)
        ring = self.state.ring
        if now - min(self.state.served.values(), default=now) > starvation_limit_ms * 1000:
            return
        if group in ring:
            ring.remove(group)
            ring.insert(0, group)
        elif self.state.pending.get(group):
            self.state.turns[group]["hurried"] = 1

    def pause(self, group: str, now: int) -> None:
        if group not in self.state.paused and group in self.state.turns:
            self.state.turns[group]["paused"] = now
        self.state.paused.add(group)
        self._leave(group)

    def resume(self, group: str, now: int) -> None:
        turns = self.state.turns.get(group)
        if group in self.state.paused and turns:
            since = turns.get("since", turns["first"])
            turns["since"] = since + now - turns.pop("paused", since)
        self.state.paused.discard(group)
        self._join([group], now)

    def reassign(self, job_id: str, group: str, lane: str, now: int) -> bool:
        record = self.state.jobs.get(job_id, "")
        if not self._remove_from_lane(job_id, record[:14], record[14:28]):
            return False
        self._leave_if_idle(record[:14])
        self.state.jobs[job_id] = group + lane + record[28:]
        self._append(job_id, now)
        self._join([group], now)
        return True

    def drain(self, group: str, lane: str | None) -> int:
        wanted = [
            job_id
            for job_id, record in self.state.jobs.items()
            if record[:14] == group
            and lane in {None, record[14:28]}
            and group + job_id not in self.state.dead
            if not any(lease.startswith(group + job_id) for lease in self.state.active)
        ]
        for job_id in wanted:
            self._delete(job_id)
        self._leave_if_idle(group)
        return len(wanted)

    def delete_group(self, group: str) -> int:
        wanted = [job_id for job_id, record in self.state.jobs.items() if record[:14] == group]
        for job_id in wanted:
            self._delete(job_id)
        self._leave_if_idle(group)
        for limits in (self.state.glimit, self.state.gweight, self.state.gcap, self.state.held):
            limits.pop(group, None)
        self.state.paused.discard(group)
        return len(wanted)

    def redrive(self, job_ids: Iterable[str], now: int) -> int:
        redriven = 0
        for job_id in job_ids:
            record = self.state.jobs.get(job_id, "")
            if self.state.dead.pop(record[:14] + job_id, None):
                self._write_note(job_id, 0, "")
                self._append(job_id, now)
                self._join([record[:14]], now)
                redriven += 1
        return redriven

    def _turn(self, group: str, now: int) -> int:
        """Return the group's current turn."""
        if not self.state.pending.get(group):
            return now
        return int(max(self.state.pending[group][0][0], self.state.turns[group].get("at", 0)))

    def _append(self, job_id: str, now: int) -> None:
        """Queue a job in the next round-robin turn of its lane."""
        record = self.state.jobs[job_id]
        group, lane = record[:14], record[14:28]
        turns = self.state.turns.setdefault(group, {})
        if not self.state.pending.get(group):
            turns["at"] = turns["first"] = now
        turns[lane] = max(self._turn(group, now), turns.get(lane, 0) + 1)
        self._wait(group, turns[lane], record[28:44] + job_id)

    def _return_to_turn(self, lease: str, now: int) -> None:
        """Requeue a job at its original position."""
        record, turn = self.state.jobs[lease[14:28]], int(lease[44:])
        group, lane = record[:14], record[14:28]
        current = self._turn(group, 0)
        turns = self.state.turns.setdefault(group, {"first": turn, "since": now})
        turns["at"] = max(current, turn)
        turns[lane] = max(turns.get(lane, 0), turn)
        self._wait(group, turn, record[28:44] + lease[14:28])

    def _wait(self, group: str, turn: float, entry: str) -> None:
        waiting = self.state.pending.setdefault(group, [])
        waiting.append((turn, entry))
        waiting.sort()

    def _read_failures(self, job_id: str) -> int:
        return int(self.state.jobs[job_id][44:47])

    def _write_note(self, job_id: str, failures: int, error: str) -> None:
        record = self.state.jobs[job_id]
        payload_at = 50 + int(record[47:50])
        _, separator, dedup = record[50:payload_at].partition("\0")
        note = error + separator + dedup
        header = f"{record[:44]}{failures:03}{len(note):03}"
        self.state.jobs[job_id] = header + note + record[payload_at:]

    def _fail(
        self, entry: str, error: str, now: int, delay_ms: int | None = None, spare_attempts: int = 0
    ) -> bool:
        failures = self._read_failures(entry[14:]) + 1
        self._write_note(entry[14:], failures, error)
        self.failures += 1
        if self._max_attempts and failures >= self._max_attempts + spare_attempts:
            self.state.dead[entry] = now
            return True
        due = self.due.get(entry, 0.0) if delay_ms is None else now + delay_ms * 1000
        assert now <= due <= now + max(min(2**failures, 300) * 1e6, (delay_ms or 0) * 1000), (
            "the back-off is bounded"
        )
        self.state.schedule[entry] = due
        return False

    def _end(self, jobs: Iterable[Job]) -> list[Job]:
        """End the valid leases and return their jobs."""
        return [job for job in dict.fromkeys(jobs) if self.state.active.pop(job.lease, None)]

    def _remove_from_lane(self, job_id: str, group: str, lane: str) -> bool:
        """Remove a waiting job, leaving a gap. Gaps at the end of a lane are reclaimed."""
        waiting = self.state.pending.get(group, [])
        entry = next((each for each in waiting if each[1][16:] == job_id), None)
        if entry is None:
            return False
        waiting.remove(entry)
        turns = self.state.turns[group]
        turn, _ = entry
        turns[lane] = max(turns[lane], turn)  # a requeued job can share a turn that was reclaimed
        turns[f"{lane}:{turn:.0f}"] = 1
        while turns.pop(f"{lane}:{turns[lane]:.0f}", None):
            turns[lane] -= 1
        return True

    def _delete(self, job_id: str) -> None:
        record = self.state.jobs.pop(job_id)
        group, lane = record[:14], record[14:28]
        self._remove_from_lane(job_id, group, lane)
        is_in_flight = any(lease[14:28] == job_id for lease in self.state.active)
        if record[44:47] == "000" and not is_in_flight:
            note = record[50 : 50 + int(record[47:50])]
            key = f"{group}:{note.partition(chr(0))[2]}"
            if self.state.dedups.get(key) == job_id:
                del self.state.dedups[key]
        for entries in (self.state.active, self.state.schedule, self.state.dead):
            for entry in [entry for entry in entries if entry[14:28] == job_id]:
                del entries[entry]

    def _count_free_slots(self, group: str) -> float:
        in_flight = sum(lease.startswith(group) for lease in self.state.active)
        if self._jobs_per_cycle and in_flight:
            return 0
        return self.state.glimit.get(group, self._ceiling) - in_flight

    def _join(self, groups: Iterable[str], now: int) -> None:
        state = self.state
        for group in groups:
            is_blocked = (
                group in state.paused or group in state.held or self._count_free_slots(group) <= 0
            )
            if state.pending.get(group) and group not in state.ring and not is_blocked:
                is_prioritized = state.turns[group].pop("hurried", 0)
                state.ring.insert(0 if is_prioritized else len(state.ring), group)
                state.served[group] = now

    def _leave(self, group: str) -> None:
        if group in self.state.ring:
            self.state.ring.remove(group)
            del self.state.served[group]

    def _leave_if_idle(self, group: str) -> None:
        if not self.state.pending.get(group):
            self._leave(group)
            self._forget_if_idle(group)

    def _forget_if_idle(self, group: str) -> None:
        if not self.state.pending.get(group):
            self.state.pending.pop(group, None)
            self.state.turns.pop(group, None)


def _find_due(times: dict[str, float], now: int) -> list[str]:
    return [
        member
        for time, member in sorted((time, member) for member, time in times.items())
        if time <= now
    ][:MAX_DUE_ENTRIES]


def _set(limit: dict[str, float], group: str, value: int | None) -> None:
    limit.pop(group, None)
    if value is not None:
        limit[group] = value


def count_by_group(entries: Iterable[str]) -> dict[str, float]:
    return dict(Counter(entry[:14] for entry in entries))
