"""Takes an atomic snapshot of a queue and checks its invariants."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from redis.asyncio import Redis

BASE = "emq:{cm}:"
_DUMP = """
local dump = {}
for _, key in ipairs(redis.call('KEYS', KEYS[1] .. '*')) do
  local kind = redis.call('TYPE', key).ok
  local read = ({
    list = { 'LRANGE', key, 0, -1 }, zset = { 'ZRANGE', key, 0, -1, 'WITHSCORES' },
    hash = { 'HGETALL', key }, set = { 'SMEMBERS', key }, string = { 'GET', key },
  })[kind]
  dump[#dump + 1] = { key, kind, redis.call(unpack(read)) }
end
return dump
"""


@dataclass
class State:
    """A snapshot of a queue's keys."""

    pending: dict[str, list[tuple[float, str]]] = field(default_factory=dict)
    """Waiting jobs by group, as (turn, entry)."""
    turns: dict[str, dict[str, float]] = field(default_factory=dict)
    jobs: dict[str, str] = field(default_factory=dict)
    ring: list[str] = field(default_factory=list)
    served: dict[str, float] = field(default_factory=dict)
    active: dict[str, float] = field(default_factory=dict)
    schedule: dict[str, float] = field(default_factory=dict)
    dead: dict[str, float] = field(default_factory=dict)
    held: dict[str, float] = field(default_factory=dict)
    gactive: dict[str, float] = field(default_factory=dict)
    gscheduled: dict[str, float] = field(default_factory=dict)
    glimit: dict[str, float] = field(default_factory=dict)
    gweight: dict[str, float] = field(default_factory=dict)
    gcap: dict[str, str] = field(default_factory=dict)
    paused: set[str] = field(default_factory=set)
    state: dict[str, str] = field(default_factory=dict)
    wake: list[str] = field(default_factory=list)
    dedups: dict[str, str] = field(default_factory=dict)


def read_claim_time(lease: str) -> int:
    return int(lease[28:44])


async def read_state(redis: Redis) -> State:
    """Read all keys of the queue ``cm`` at one instant."""
    state = State()
    reply: Any = await redis.eval(_DUMP, 1, BASE)
    for key, kind, raw in reply:
        name = key.decode().removeprefix(BASE)
        if name.endswith(":backlog"):  # only metrics read it
            continue
        value: Any = raw.decode() if kind == b"string" else [each.decode() for each in raw]
        pairs = list(zip(value[::2], value[1::2], strict=False))
        if name.endswith(":pending"):
            state.pending[name[2:16]] = [(float(turn), entry) for entry, turn in pairs]
        elif name.endswith(":turns"):
            state.turns[name[2:16]] = {lane: float(turn) for lane, turn in pairs}
        elif name.startswith("d:"):
            state.dedups[name[2:]] = value
        elif kind == b"zset":
            setattr(state, name, {member: float(score) for member, score in pairs})
        else:
            setattr(
                state,
                name,
                {b"hash": dict, b"set": set, b"list": list}[kind](
                    pairs if kind == b"hash" else value
                ),
            )
    return state


async def travel(redis: Redis, ms: int) -> None:
    """Advance the queue's clock and wake a worker."""
    seconds, microseconds = await redis.time()
    clock, ahead = await redis.hmget(f"{BASE}state", ["clock", "ahead"])
    now_us = max(seconds * 1_000_000 + microseconds + int(ahead or 0), int(clock or 0))
    await redis.hset(f"{BASE}state", "clock", str(now_us + ms * 1000))
    await redis.rpush(f"{BASE}wake", 1)


def check_invariants(state: State, ceiling: int, *, is_exclusive: bool) -> None:
    """Assert the invariants that hold after every script."""
    in_flight = Counter(lease[:14] for lease in state.active)
    assert in_flight == state.gactive, "gactive matches the leases"
    assert Counter(entry[:14] for entry in state.schedule) == state.gscheduled, (
        "gscheduled matches the schedule"
    )
    for group, count in in_flight.items():
        assert count <= state.glimit.get(group, ceiling) or group not in state.ring, (
            f"{group} is past its ceiling"
        )
    servable = {
        group
        for group in state.pending
        if group not in state.paused and group not in state.held
        if in_flight[group] < state.glimit.get(group, ceiling)
    }
    if is_exclusive:
        servable -= set(in_flight)
        claims = {(lease[:14], read_claim_time(lease)) for lease in state.active}
        assert len(claims) == len(in_flight), "no two claims have jobs of one group"
    assert sorted(state.ring) == sorted(servable), (
        "a group is on the ring once if it can be served, else not at all"
    )
    assert set(state.served) == servable, "served matches the ring"
    assert not state.ring or state.wake, "a non-empty ring has a wake-up token"
    places = [entry[16:] for entries in state.pending.values() for _, entry in entries]
    places += [
        entry[14:28] for entries in (state.active, state.schedule, state.dead) for entry in entries
    ]
    assert sorted(places) == sorted(state.jobs), "each job is in one place"
    assert set(state.turns) <= set(state.pending), "nothing is left of an idle group but its limits"
