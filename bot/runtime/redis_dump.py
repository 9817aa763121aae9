"""Dumps and restores Redis keys as plain commands.

RDB snapshots and ``DUMP`` payloads are not portable across versions. For example, Redis 7 cannot
load those written by Valkey 9. Hosted services also forbid the commands that fetch a snapshot.
See ``docs/decisions/0031-backups-scan-redis.md``.
"""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Iterable
from itertools import batched
from pathlib import Path
from typing import IO, Any, Final

from redis.commands.core import AsyncScript

from bot.errors import ProgramError
from bot.runtime.queues import GUESS_QUEUE, UPDATE_QUEUE
from engine import redis_keys
from engine.lanes import RedisClient
from engine.lanes.clients import describe_primaries
from engine.lanes.server import read_script

_BATCH_SIZE: Final = 500
_ENCODING: Final = "latin-1"
"""Latin-1 maps each byte to one character, so binary values can be stored in JSON."""
_OUR_KEYS: Final = re.compile(
    rf"{re.escape(redis_keys.PREFIX)}|codemojex:|emq:\{{{GUESS_QUEUE}[.}}]"
)
_UPDATE_JOBS: Final = re.compile(rf"emq:\{{{UPDATE_QUEUE}(\.p\d+)?\}}:jobs$")
_GUESS_JOBS: Final = re.compile(rf"emq:\{{{GUESS_QUEUE}(\.\d+)?\}}:jobs$")
_JOBS: Final = re.compile(f"{_UPDATE_JOBS.pattern}|{_GUESS_JOBS.pattern}")
"""Matches the hashes that store jobs. Message jobs don't matter, as the outbox restores them."""
_SKIPPED_PREFIXES: Final = (redis_keys.RESTORE, *redis_keys.BLOCKING_PREFIXES)
_VERBS: Final = frozenset({"UNLINK", "SET", "RPUSH", "SADD", "HSET", "ZADD", "PEXPIREAT"})
"""The commands that `dump_key` writes."""


async def save_keys(redis: RedisClient, file: Path) -> None:
    """Save our keys as commands, one JSON array per line. The bot may be running.

    Work moves from the journal to the update queue, to the guess queue and to the database. Copying
    them in that order finds each job at least once. The jobs also come after their idempotency
    keys, which would otherwise suppress the replay of a job that the dump lacks.

    Locks, leases and rate limit state are skipped, because restoring them would only delay the bot.

    Raises:
        ProgramError: If Redis restarted or failed over, which makes SCAN miss keys.
    """
    run_ids = await _read_run_ids(redis)
    with file.open("w") as lines:
        async for page in _scan(redis, _OUR_KEYS):
            kept = [key for key in page if not key.startswith(_SKIPPED_PREFIXES)]
            await _write_keys(redis, [key for key in kept if not _JOBS.match(key)], lines)
        for pattern in (_UPDATE_JOBS, _GUESS_JOBS):
            async for page in _scan(redis, pattern, "*:jobs"):
                await _write_keys(redis, page, lines)
    if await _read_run_ids(redis) != run_ids:
        raise ProgramError("Redis restarted or failed over during the backup; try again")


async def _read_run_ids(redis: RedisClient) -> set[str | None]:
    return {server.get("run_id") for server in await describe_primaries(redis)}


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


async def _write_keys(redis: RedisClient, keys: Iterable[str], lines: IO[str]) -> None:
    async def write(key: str) -> None:
        async for command in dump_key(script, key):
            lines.write(f"{json.dumps(command)}\n")

    script = await load_reader(redis)
    await asyncio.gather(*map(write, keys))  # the client sends these in one pipeline


async def load_reader(redis: RedisClient) -> AsyncScript:
    """Load the script that `dump_key` needs."""
    source = read_script("bot.runtime", "read_key")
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


def check_commands(file: Path) -> int:
    """Validate a dump file, and return the number of guesses and updates in it.

    Raises:
        ValueError: If a line is not an allowed command.
    """
    job_ids = set()  # HSCAN may return a job twice
    with file.open() as lines:
        for number, line in enumerate(lines, 1):
            match json.loads(line):
                case ["HSET", str(key), *fields] if _JOBS.match(key):
                    job_ids.update(fields[::2])
                case [str(verb), str(), *_] if verb in _VERBS:
                    pass
                case _:
                    raise ValueError(f"line {number} of {file.name} is not a valid backup command")
    return len(job_ids)


async def load_keys(redis: RedisClient, file: Path) -> None:
    """Run the commands that `save_keys` wrote. Then audit and repair the queues before use."""
    with file.open() as lines:
        for batch in batched(lines, _BATCH_SIZE, strict=False):
            pipeline = redis.pipeline(transaction=False)
            for line in batch:
                verb, key, *values = json.loads(line)
                pipeline.execute_command(
                    verb, *(str(it).encode(_ENCODING) for it in (key, *values))
                )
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
