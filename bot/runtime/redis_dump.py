"""Dumps and restores Redis keys as plain commands.

RDB snapshots and ``DUMP`` payloads are not portable across versions. For example, Redis 7 cannot
load those written by Valkey 9.
"""

import json
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final

from redis import Redis

from bot.runtime.queues import GUESS_QUEUE, MESSAGE_QUEUE
from engine import redis_keys
from engine.lanes import RedisClient

_BATCH_SIZE: Final = 500
_ENCODING: Final = "latin-1"
"""Latin-1 maps each byte to one character, so binary values can be stored in JSON."""
_QUEUES: Final = f"emq:{{{GUESS_QUEUE}[.}}]*"
"""SCAN pattern for the keys of the update, guess and message queues in all partitions."""
_VERBS: Final = frozenset({"UNLINK", "SET", "RPUSH", "SADD", "HSET", "ZADD", "PEXPIREAT"})
"""The commands that `dump_key` writes."""


def save_keys(url: str, file: Path) -> None:
    """Save all keys as commands, one JSON array per line. The server must be idle.

    Locks, leases and rate limit state are skipped, because restoring them would only delay the bot.
    """
    with Redis.from_url(url, decode_responses=True, encoding=_ENCODING) as redis:  # noqa: SIM117 - clearer when nested
        with file.open("w") as lines:
            for key in redis.scan_iter(count=_BATCH_SIZE):
                if not key.startswith(redis_keys.BLOCKING_PREFIXES):
                    lines.writelines(f"{json.dumps(each)}\n" for each in dump_key(redis, key))


def dump_key(redis: Any, key: str) -> Iterator[list[Any]]:
    """Yield the commands that recreate a key.

    ``redis`` must be a synchronous client with ``decode_responses=True``.
    """
    expires_ms = redis.pexpiretime(key)  # read first, as the key may expire during the dump
    yield ["UNLINK", key]  # SCAN may return a key twice
    verb, entries = _read_entries(redis, key)
    for batch in _split(entries):
        yield [verb, key, *chain.from_iterable(batch)]
    if expires_ms > 0:
        yield ["PEXPIREAT", key, expires_ms]


def _read_entries(redis: Any, key: str) -> tuple[str, Iterable[Iterable[Any]]]:
    """Return the write command for the key's data type and the arguments for each element."""
    match redis.type(key):
        case "list":
            return "RPUSH", ([item] for item in redis.lrange(key, 0, -1))
        case "set":
            return "SADD", ([member] for member in redis.sscan_iter(key, count=_BATCH_SIZE))
        case "hash":
            return "HSET", redis.hscan_iter(key, count=_BATCH_SIZE)
        case "zset":
            members = redis.zscan_iter(key, count=_BATCH_SIZE)
            return "ZADD", ([score, member] for member, score in members)
    value = redis.get(key)
    if value is None:
        return "SET", []
    return "SET", [[value]]


def check_commands(file: Path) -> None:
    """Validate a dump file. Raise ``ValueError`` if a line is not an allowed command."""
    with file.open() as lines:
        for number, line in enumerate(lines, 1):
            match json.loads(line):
                case [str(verb), str(), *_] if verb in _VERBS:
                    continue
            raise ValueError(f"line {number} of {file.name} is not a valid backup command")


async def load_keys(redis: RedisClient, file: Path) -> None:
    """Run the commands that `save_keys` wrote."""
    with file.open() as lines:
        for batch in _split(lines):
            pipeline = redis.pipeline(transaction=False)
            for line in batch:
                verb, *arguments = json.loads(line)
                pipeline.execute_command(verb, *(str(it).encode(_ENCODING) for it in arguments))
            # With raise_on_error, redis-py adds the command to the error message, which could leak
            # personal data.
            for reply in await pipeline.execute(raise_on_error=False):
                if isinstance(reply, Exception):
                    raise reply


async def count_jobs(redis: RedisClient) -> int:
    """Count guess and update jobs in all states.

    Message jobs are excluded because the outbox table is their source of truth.
    """
    counts = {}
    async for key in redis.scan_iter(f"{_QUEUES}:jobs", count=_BATCH_SIZE):
        if MESSAGE_QUEUE.encode() not in key:
            counts[key] = await redis.hlen(key)
    return sum(counts.values())


async def has_game(redis: RedisClient) -> bool:
    """Return whether Redis contains an installation record or any queued guesses or updates.

    Other keys are ignored because commands such as ``doctor`` also create them.
    """
    return bool(await redis.exists(redis_keys.INSTALLATION) or await count_jobs(redis))


async def delete_keys(redis: RedisClient) -> None:
    """Delete all Codemojex keys except the restore marker.

    This uses SCAN because many servers disable FLUSHDB.
    """
    for pattern in (f"{redis_keys.PREFIX}*", "codemojex:*", _QUEUES):
        async for key in redis.scan_iter(pattern, count=_BATCH_SIZE):
            if key != redis_keys.RESTORE.encode():
                await redis.unlink(key)


def _split[T](items: Iterable[T]) -> Iterator[list[T]]:
    remaining = iter(items)
    while batch := list(islice(remaining, _BATCH_SIZE)):
        yield batch
