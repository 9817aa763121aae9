from __future__ import annotations

from pathlib import Path

import pytest
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import (
    ConnectionError as RedisConnectionError,
    TimeoutError as RedisTimeoutError,
)

from testbed.servers.proxy import Proxy


async def test_proxy_cuts_refuses_and_stalls_connections(redis: Redis, redis_url: str) -> None:
    async with (
        Proxy(Path(redis_url.removeprefix("unix://"))) as proxy,
        Redis(
            port=proxy.port,
            retry=Retry(NoBackoff(), 0),
            socket_timeout=0.1,
            single_connection_client=True,
        ) as client,
    ):
        await client.set("n", 1)
        proxy.cut()
        with pytest.raises(RedisConnectionError):
            await client.incr("n")
        await client.incr("n")
        proxy.stall(only_answers=True)
        with pytest.raises(RedisTimeoutError):
            await client.incr("n")
        assert await client.get("n") == await redis.get("n") == b"3"
        proxy.stall_all()
        for _ in range(2):
            with pytest.raises(RedisTimeoutError):
                await client.incr("n")
        proxy.resume()
        assert await client.incr("n") == 4
        proxy.refuse()
        with pytest.raises(RedisConnectionError):
            await client.incr("n")
        with pytest.raises(RedisConnectionError):
            await client.incr("n")
        await proxy.listen()
        assert await client.incr("n") == 5
