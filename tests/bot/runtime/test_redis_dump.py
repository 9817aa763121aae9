"""Redis keys are dumped in pages, in an order that loses no job."""

import json
from pathlib import Path
from typing import Final

from redis.asyncio import Redis

from bot.runtime import redis_dump
from engine import redis_keys
from engine.lanes import connect

VALUES: Final = [b"\xff\0%d" % number for number in range(2_000)]


async def save(redis_url: str, file: Path) -> None:
    async with connect(redis_url) as redis:
        await redis_dump.save_keys(redis, file)


async def test_large_binary_keys_of_each_type_are_restored_with_their_expiry(
    redis: Redis, redis_url: str, tmp_path: Path
) -> None:
    scores = {value: 1_800_000_000_000_001.0 + number for number, value in enumerate(VALUES)}
    await redis.zadd("codemojex:zset", scores)
    await redis.hset("codemojex:hash", mapping=dict(zip(VALUES, VALUES, strict=True)))
    await redis.sadd("codemojex:set", *VALUES)
    await redis.rpush("codemojex:list", *VALUES)
    await redis.set("codemojex:string", b"", pxat=4_000_000_000_000)
    await save(redis_url, tmp_path / "keys")
    await redis.flushall()
    await redis_dump.load_keys(redis, tmp_path / "keys")
    assert dict(await redis.zrange("codemojex:zset", 0, -1, withscores=True)) == scores
    assert await redis.hgetall("codemojex:hash") == dict(zip(VALUES, VALUES, strict=True))
    assert await redis.smembers("codemojex:set") == set(VALUES)
    assert await redis.lrange("codemojex:list", 0, -1) == VALUES
    assert await redis.pexpiretime("codemojex:string") == 4_000_000_000_000


async def test_keys_are_saved_in_the_order_in_which_work_moves(
    redis: Redis, redis_url: str, tmp_path: Path
) -> None:
    jobs = ["emq:{cm.updates.p1}:jobs", "emq:{cm.1}:jobs"]
    for key in (*jobs, redis_keys.JOURNAL):
        await redis.hset(key, "job", "payload")
    await redis.mset({f"emq:{{cm.1}}:d:room:{number}": "job" for number in range(1_000)})
    await save(redis_url, tmp_path / "keys")
    commands = map(json.loads, (tmp_path / "keys").read_text().splitlines())
    keys = list(dict.fromkeys(key for _, key, *_ in commands))
    assert (len(keys), keys[-2:]) == (1_003, jobs)
