"""Dumps and restores Redis keys as plain commands.

RDB snapshots and ``DUMP`` payloads are not portable across versions. For example, Redis 7 cannot
load those written by Valkey 9. Hosted services also forbid the commands that fetch a snapshot.

A script that read a whole queue would block all rooms, so the dump uses SCAN, which copies each key
at a different moment. The restore therefore rebuilds the lanes, the ring and the counters from the
jobs, and takes pauses and limits from the database. A job that was enqueued or retried during the
dump may return to the end of its lane. A new key is included if it has one of our prefixes.
"""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Iterable, Sequence
from itertools import batched
from typing import IO, Any, Final, NamedTuple

from redis.asyncio import RedisCluster
from redis.commands.core import AsyncScript

from bot.errors import ProgramError
from bot.runtime.queues import GUESS_QUEUE, UPDATE_QUEUE
from engine import redis_keys
from engine.lanes import RedisClient
from engine.lanes.clients import describe_primaries
from engine.lanes.server import read_keys, read_script
from engine.service.core.deleted import TTL_MS

_BATCH_SIZE: Final = 500
_ENCODING: Final = "latin-1"
"""Latin-1 maps each byte to one character, so binary values can be stored in JSON."""
_NO_BYTE: Final = re.compile(r"[^\x00-\xff]")
_SCORE: Final = re.compile(r"-?(inf|[0-9]+(\.[0-9]+)?(e[+-]?[0-9]{1,2})?)")
_OUR_KEYS: Final = re.compile(
    rf"{re.escape(redis_keys.PREFIX)}|codemojex:|emq:\{{{GUESS_QUEUE}[.}}]"
)
_UPDATE_JOBS: Final = re.compile(rf"emq:\{{{UPDATE_QUEUE}(\.p\d+)?\}}:jobs$")
_GUESS_JOBS: Final = re.compile(rf"emq:\{{{GUESS_QUEUE}(\.\d+)?\}}:jobs$")
_JOBS: Final = re.compile(f"{_UPDATE_JOBS.pattern}|{_GUESS_JOBS.pattern}")
"""Matches the hashes that store jobs. Message jobs don't matter, as the outbox restores them."""
_SKIPPED_PREFIXES: Final = (redis_keys.RESTORE, *redis_keys.BLOCKING_PREFIXES)
_DELETIONS: Final = redis_keys.deleted_account("")


class Contents(NamedTuple):
    """What a key dump holds. ``jobs`` counts its guesses and updates."""

    commands: int
    jobs: int
    has_installation: bool


async def save_keys(redis: RedisClient, lines: IO[str]) -> int:
    """Save our keys as commands, one JSON array per line, and count them. The bot may be running.

    Work moves from the journal to the update queue, to the guess queue and to the database. Copying
    them in that order finds each job at least once. The jobs also come after their idempotency
    keys, which would otherwise suppress the replay of a job that the dump lacks.

    Locks, leases and rate limit state are skipped, because restoring them would only delay the bot.

    Raises:
        ProgramError: If Redis restarted, failed over or moved a slot, which makes SCAN miss keys.
    """
    topology = await _read_topology(redis)
    count = 0
    async for page in _scan(redis, _OUR_KEYS):
        kept = [key for key in page if not key.startswith(_SKIPPED_PREFIXES)]
        count += await _write_keys(redis, [key for key in kept if not _JOBS.match(key)], lines)
    for pattern in (_UPDATE_JOBS, _GUESS_JOBS):
        async for page in _scan(redis, pattern, "*:jobs"):
            count += await _write_keys(redis, page, lines)
    if await _read_topology(redis) != topology:
        raise ProgramError(
            "Redis restarted, failed over or moved a slot during the backup; try again"
        )
    return count


async def _read_topology(redis: RedisClient) -> set[str]:
    """Return the run ID of each primary and, in a cluster, its slots and their epoch.

    Raises:
        ProgramError: If a slot is being moved.
    """
    topology = {str(server.get("run_id")) for server in await describe_primaries(redis)}
    if not isinstance(redis, RedisCluster):
        return topology
    for primary in redis.get_primaries():
        nodes: Any = await redis.execute_command("CLUSTER NODES", target_nodes=primary)
        (own,) = [node for node in nodes.values() if "myself" in node["flags"]]
        if own["migrations"]:
            raise ProgramError(
                f"the Redis node {primary.name} is moving a slot; back up once resharding has ended"
            )
        topology.add(f"{own['node_id']} {own['epoch']} {own['slots']}")
    return topology


async def save_deletions(redis: RedisClient, lines: IO[str]) -> int:
    """Add the recent /deleteme records to a dump. Call this once the database snapshot has begun.

    The dump may hold guesses from before a deletion that the snapshot includes. The records keep
    those guesses from storing the player again, so the restore gives each record its full lifetime.
    """
    count = 0
    async for page in _scan(redis, _OUR_KEYS, f"{_DELETIONS}*"):
        for key, value in (await read_keys(redis, list(page))).items():
            if value is not None:
                for command in (["SET", key, value.decode(_ENCODING)], ["PEXPIRE", key, TTL_MS]):
                    lines.write(f"{json.dumps(command)}\n")
                    count += 1
    return count


async def _scan(
    redis: RedisClient, pattern: re.Pattern[str], glob: str = "*"
) -> AsyncIterator[set[str]]:
    """Yield the matching keys in pages. ``glob`` lets Redis filter them first."""
    page = set()
    async for name in redis.scan_iter(glob, count=_BATCH_SIZE):
        if pattern.match(key := name.decode(_ENCODING)):
            page.add(key)
        if len(page) == _BATCH_SIZE:
            yield page
            page = set()
    yield page


async def _write_keys(redis: RedisClient, keys: Iterable[str], lines: IO[str]) -> int:
    async def write(key: str) -> int:
        count = 0
        async for command in dump_key(script, key):
            lines.write(f"{json.dumps(command)}\n")
            count += 1
        return count

    script = await load_reader(redis)
    return sum(await asyncio.gather(*map(write, keys)))  # the client sends these in one pipeline


async def load_reader(redis: RedisClient) -> AsyncScript:
    """Load the script that `dump_key` needs."""
    source = read_script("bot.backup", "read_key")
    await redis.script_load(source)
    return redis.register_script(source)


async def dump_key(reader: AsyncScript, key: str) -> AsyncIterator[list[Any]]:
    """Yield the commands that recreate a key, with each element that it holds throughout."""
    yield ["UNLINK", key]  # SCAN may return a key twice
    cursor = 0
    while True:
        cursor, expires_ms, verb, values = await reader([key.encode(_ENCODING)], [cursor])
        if values:
            yield [verb.decode(), key, *(value.decode(_ENCODING) for value in values)]
        if expires_ms > 0:
            yield ["PEXPIREAT", key, expires_ms]
        if not int(cursor):
            return


def check_commands(lines: Iterable[str]) -> Contents:
    """Check that a dump writes only our keys, and that Redis will accept each of its commands.

    Raises:
        ValueError: If a line is not such a command.
    """
    job_ids = set()  # HSCAN may return a job twice
    verbs_by_key: dict[str, str] = {}
    number = 0
    for number, line in enumerate(lines, 1):
        match json.loads(line):
            case ["UNLINK", str(key)] if _is_restorable(key):
                verbs_by_key.pop(key, None)
            case ["PEXPIRE" | "PEXPIREAT", str(key), int(time_ms)] if (
                _is_restorable(key) and 0 < time_ms < 2**53
            ):
                pass
            case [str(verb), str(key), *values] if (
                _is_restorable(key)
                and _are_arguments_of(verb, values)
                and verbs_by_key.setdefault(key, verb) == verb  # a key has only one type
            ):
                if _JOBS.match(key):
                    job_ids.update(values[::2])
            case _:
                raise ValueError(f"line {number} of its Redis dump is not a valid backup command")
    return Contents(number, len(job_ids), redis_keys.INSTALLATION in verbs_by_key)


def _is_restorable(key: str) -> bool:
    return bool(_OUR_KEYS.match(key)) and key != redis_keys.RESTORE and _is_bytes(key)


def _is_bytes(value: object) -> bool:
    return isinstance(value, str) and not _NO_BYTE.search(value)


def _are_arguments_of(verb: str, values: Sequence[Any]) -> bool:
    has_pairs = len(values) % 2 == 0
    match verb:
        case "SET":
            return len(values) == 1 and _are_bytes(values)
        case "HSET":
            return has_pairs and _are_bytes(values)
        case "ZADD":
            scores, members = values[::2], values[1::2]
            return has_pairs and all(map(_is_score, scores)) and _are_bytes(members)
        case _:
            return verb in {"RPUSH", "SADD"} and _are_bytes(values)


def _are_bytes(values: Sequence[Any]) -> bool:
    return bool(values) and all(map(_is_bytes, values))


def _is_score(value: object) -> bool:
    """Check the text that ``load_keys`` sends. Versions up to 0.22.0 wrote scores as numbers."""
    return bool(_SCORE.fullmatch(str(value)))


async def load_keys(redis: RedisClient, lines: Iterable[str]) -> None:
    """Run the commands that `save_keys` wrote. Then audit and repair the queues before use."""
    for batch in batched(lines, _BATCH_SIZE, strict=False):
        pipeline = redis.pipeline(transaction=False)
        for line in batch:
            verb, key, *values = json.loads(line)
            pipeline.execute_command(verb, *(str(it).encode(_ENCODING) for it in (key, *values)))
        # With raise_on_error, redis-py adds the command to the error message, which could leak
        # personal data.
        for reply in await pipeline.execute(raise_on_error=False):
            if isinstance(reply, Exception):
                raise reply


async def count_jobs(redis: RedisClient) -> int:
    """Count guess and update jobs in all states."""
    keys = {*page async for page in _scan(redis, _JOBS, "*:jobs")}
    return sum([await redis.hlen(key) for key in keys])


async def has_game(redis: RedisClient) -> bool:
    """Return whether Redis contains an installation record or any queued guesses or updates.

    Other keys are ignored because commands such as ``doctor`` also create them.
    """
    return bool(await redis.exists(redis_keys.INSTALLATION) or await count_jobs(redis))


async def delete_keys(redis: RedisClient) -> None:
    """Delete all Codemojex keys except the restore marker.

    This uses SCAN because many servers disable FLUSHDB.
    """
    async for page in _scan(redis, _OUR_KEYS):
        if keys := page - {redis_keys.RESTORE}:
            await redis.unlink(*(key.encode(_ENCODING) for key in keys))
