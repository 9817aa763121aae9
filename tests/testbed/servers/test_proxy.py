import asyncio
from pathlib import Path

import pytest
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import ConnectionError as RedisConnectionError

from testbed.servers.proxy import Proxy
from testbed.waiting import wait_until


async def test_proxy_can_reset_refuse_and_stall_connections(redis: Redis, redis_url: str) -> None:
    async with (
        Proxy(Path(redis_url.removeprefix("unix://"))) as proxy,
        Redis(
            port=proxy.port,
            retry=Retry(NoBackoff(), 0),
            socket_timeout=None,
            single_connection_client=True,
        ) as client,
    ):
        await client.set("n", 1)
        proxy.cut()
        with pytest.raises(RedisConnectionError):
            await client.incr("n")
        await client.incr("n")
        proxy.stall(only_responses=True)
        unanswered = asyncio.ensure_future(client.set("arrived", 1))
        await wait_until(lambda: redis.exists("arrived"), "the command has arrived")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(unanswered, 0.1)
        assert await client.incr("n") == 3
        proxy.refuse()
        with pytest.raises(RedisConnectionError):
            await client.incr("n")
        with pytest.raises(RedisConnectionError):
            await client.incr("n")
        await proxy.listen()
        assert await client.incr("n") == 4
