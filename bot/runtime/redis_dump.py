"""Copies the game's Redis keys as plain commands.

Snapshots and ``DUMP`` don't work between versions: Redis 7 refuses those of Valkey 9.
"""

import json
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final, TypeVar

from redis import Redis

from engine import redis_keys
from engine.lanes import RedisClient

_BATCH_SIZE: Final = 500
_ENCODING: Final = "latin-1"
"""Maps each byte to one character, so that JSON can hold any value."""

T = TypeVar("T")


def dump_keys(url: str) -> Iterator[list[Any]]:
    """Yield the commands that recreate the keys of a server that nobody writes to.

    Locks, leases and rate limits are left out, because they would only delay the next bot.
    """
    with Redis.from_url(url, decode_responses=True, encoding=_ENCODING) as redis:
        for key in redis.scan_iter(count=_BATCH_SIZE):
            if not key.startswith(redis_keys.BLOCKING_PREFIXES):
                yield from _dump_key(redis, key)


def _dump_key(redis: Any, key: str) -> Iterator[list[Any]]:
    expires_ms = redis.pexpiretime(key)  # read first: a key that expires meanwhile has none
    verb, entries = _read_entries(redis, key)
    for batch in _split(entries):
        yield [verb, key, *chain(*batch)]
    if expires_ms > 0:
        yield ["PEXPIREAT", key, expires_ms]


def _read_entries(redis: Any, key: str) -> tuple[str, Iterable[Iterable[Any]]]:
    """Return the command that writes a key's type, and its arguments for each element."""
    match redis.type(key):
        case "list":
            return "RPUSH", zip(redis.lrange(key, 0, -1))
        case "set":
            return "SADD", zip(redis.sscan_iter(key, count=_BATCH_SIZE))
        case "hash":
            return "HSET", redis.hscan_iter(key, count=_BATCH_SIZE)
        case "zset":
            return "ZADD", map(reversed, redis.zscan_iter(key, count=_BATCH_SIZE))
        case _:
            value = redis.get(key)
            return "SET", [] if value is None else [[value]]


def save_keys(url: str, file: Path) -> None:
    """Write the commands of `dump_keys` as JSON lines."""
    with file.open("w") as lines:
        for command in dump_keys(url):
            print(json.dumps(command), file=lines)


async def load_keys(redis: RedisClient, file: Path) -> None:
    """Run the commands that `save_keys` wrote. Their keys must not exist."""
    with file.open() as lines:
        for batch in _split(lines):
            pipeline = redis.pipeline(transaction=False)
            for line in batch:
                verb, *arguments = json.loads(line)
                pipeline.execute_command(verb, *(str(it).encode(_ENCODING) for it in arguments))
            await pipeline.execute()


async def has_game(redis: RedisClient) -> bool:
    """Whether a bot has used this server. Commands such as `doctor` leave only other keys."""
    async for _ in redis.scan_iter("emq:{cm*}:jobs", count=_BATCH_SIZE):
        return True
    return bool(await redis.exists(redis_keys.INSTALLATION))


async def delete_keys(redis: RedisClient) -> None:
    """Delete the game's keys, except for the mark of a restore. Many servers forbid FLUSHDB."""
    for prefix in (redis_keys.PREFIX, "codemojex:", "emq:{cm}", "emq:{cm."):
        async for key in redis.scan_iter(f"{prefix}*", count=_BATCH_SIZE):
            if key != redis_keys.RESTORE.encode():
                await redis.unlink(key)


def _split(items: Iterable[T]) -> Iterator[list[T]]:
    remaining = iter(items)
    while batch := list(islice(remaining, _BATCH_SIZE)):
        yield batch
