"""Redis keys are dumped in pages, in an order that loses no job."""

import io
import json
from pathlib import Path
from typing import Final

import pytest
from redis.asyncio import Redis

from bot.backup import redis_dump
from bot.errors import ProgramError
from engine import redis_keys
from engine.lanes import connect
from testbed.servers.cluster import Cluster

VALUES: Final = [b"\xff\0%d" % number for number in range(2_000)]


async def save(redis_url: str, file: Path) -> None:
    async with connect(redis_url) as redis:
        with file.open("w") as lines:
            await redis_dump.save_keys(redis, lines)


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
    lines = (tmp_path / "keys").read_text().splitlines()
    assert redis_dump.check_commands(lines).commands == len(lines)
    await redis_dump.load_keys(redis, lines)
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


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        '["ACL", "SETUSER", "eve"]',
        '["ACL SETUSER", "codemojex:b", "on"]',
        '["EVAL", "", 0]',
        "7",
        "[]",
        '["UNLINK", "another program"]',
        '["UNLINK", "codemojex:b", "another program"]',
        '["SET", "another program", "value"]',
        '["PEXPIREAT", "another program", 1]',
        f'["UNLINK", "{redis_keys.RESTORE}"]',
        '["SET", "codemojex:b"]',
        '["SET", "codemojex:b", "value", "GET"]',
        '["SET", "codemojex:b", "\\u20ac"]',
        '["HSET", "codemojex:b", "field"]',
        '["HSET", "codemojex:a", "field", "value"]',
        '["ZADD", "codemojex:b", "nan", "member"]',
        '["ZADD", "codemojex:b", NaN, "member"]',
        '["ZADD", "codemojex:b", true, "member"]',
        '["ZADD", "codemojex:b", 1.0, 2.0]',
        '["ZADD", "codemojex:b"]',
        '["RPUSH", "codemojex:b", ["nested"]]',
        '["PEXPIREAT", "codemojex:a", "soon"]',
    ],
)
def test_foreign_or_malformed_command_is_rejected(line: str) -> None:
    with pytest.raises(ValueError, match="line 2 "):
        redis_dump.check_commands(['["SET", "codemojex:a", "value"]', line])


@pytest.mark.parametrize("score", [0.0, -7.5, 1_799_498_891_978_059.0, 1e22, 1e-7, float("inf")])
async def test_score_is_restored_from_a_json_number(redis: Redis, score: float) -> None:
    lines = [json.dumps(["ZADD", "codemojex:a", score, "member"])]
    assert redis_dump.check_commands(lines).commands == 1
    await redis_dump.load_keys(redis, lines)
    assert await redis.zscore("codemojex:a", "member") == score


class _MovingDump(io.StringIO):
    """Moves the slot of the guess queue when the first line is written."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self._cluster = cluster

    def write(self, text: str) -> int:
        if not self.tell():
            self._cluster.move_slot("cm")
        return super().write(text)


@pytest.mark.slow
async def test_dump_fails_if_a_slot_moves(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        async with connect(cluster.url) as redis:
            await redis.hset("emq:{cm}:jobs", "job", "payload")
            await redis.set(redis_keys.INSTALLATION, "ours")
            with pytest.raises(ProgramError, match="moved a slot"):
                await redis_dump.save_keys(redis, _MovingDump(cluster))
            assert await redis_dump.save_keys(redis, io.StringIO()) == 4

            source = cluster.find_primary("cm")
            target = min(set(cluster.list_primaries()) - {source})
            slot = cluster.execute(source, "CLUSTER", "KEYSLOT", "cm")
            target_id = cluster.execute(target, "CLUSTER", "MYID")
            cluster.execute(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
            with pytest.raises(ProgramError, match="is moving a slot"):
                await redis_dump.save_keys(redis, io.StringIO())
