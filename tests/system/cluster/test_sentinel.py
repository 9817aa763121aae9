"""Under Sentinel, a write waits for each replica that could become the primary, and no other."""

import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from bot.errors import ProgramError
from bot.runtime.redis_server import open_redis
from engine.lanes.server import COMMON_TAG, Server, count_needed_replicas
from testbed.servers.sentinel import PASSWORD, Sentinels, run_sentinels
from testbed.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
async def sentinels(tmp_path: Path) -> AsyncIterator[Sentinels]:
    async with run_sentinels(tmp_path) as running:
        yield running


async def count_awaited(sentinels: Sentinels) -> int:
    async with open_redis(sentinels.url) as redis:
        return count_needed_replicas(redis, 0)


async def wait_for_replicas(sentinels: Sentinels, field: str, value: object, count: int) -> None:
    """Wait until the first sentinel lists ``count`` replicas with this value."""

    def is_listed() -> bool:
        port, *_ = sentinels.sentinels
        replicas = sentinels.execute(port, "SENTINEL SLAVES", "game")
        return [each[field] for each in replicas].count(value) == count

    await wait_until(is_listed, f"{count} replicas have the {field} {value}", 30_000, 50)


async def test_replica_with_a_broken_link_is_awaited_until_it_is_down(sentinels: Sentinels) -> None:
    _primary, *replicas = sentinels.nodes
    for port in replicas:
        sentinels.execute(port, "CONFIG SET", "masterauth", "wrong")
        sentinels.execute(port, "CLIENT KILL", "TYPE", "master")
    await wait_for_replicas(sentinels, "master-link-status", "err", 2)
    assert await count_awaited(sentinels) == 2
    for port in replicas:
        sentinels.kill_node(port)
    await wait_for_replicas(sentinels, "is_sdown", value=True, count=2)
    assert await count_awaited(sentinels) == 0


async def test_replica_that_has_never_linked_is_not_awaited_until_it_does(
    sentinels: Sentinels,
) -> None:
    primary, _, port = sentinels.nodes
    sentinels.execute(port, "CONFIG SET", "masterauth", "wrong")
    sentinels.execute(port, "REPLICAOF", "NO", "ONE")  # like a reboot, this forgets the last link
    sentinels.execute(port, "REPLICAOF", "127.0.0.1", primary)
    await wait_for_replicas(sentinels, "master-link-down-time", -1000, 1)
    async with open_redis(sentinels.url) as redis:
        await Server(redis, COMMON_TAG).run_replicated(1, ("SET", "key", 1))
    sentinels.execute(port, "CONFIG SET", "masterauth", PASSWORD)
    await wait_for_replicas(sentinels, "master-link-status", "ok", 2)
    assert await count_awaited(sentinels) == 2


async def test_sentinel_user_needs_only_the_rights_from_the_manual(sentinels: Sentinels) -> None:
    await wait_for_replicas(sentinels, "master-link-status", "ok", 2)
    for port in sentinels.sentinels:
        sentinels.execute(port, "ACL SETUSER", "default", "-sentinel|slaves")
    assert await count_awaited(sentinels) == 2
    for port in sentinels.sentinels:
        sentinels.execute(port, "ACL SETUSER", "default", "-sentinel|replicas")
    with pytest.raises(ProgramError, match=r"\+sentinel\|replicas"):
        await count_awaited(sentinels)


@pytest.mark.skipif(sys.platform != "linux", reason="needs a second loopback address")
async def test_replica_with_two_addresses_counts_once(sentinels: Sentinels) -> None:
    *_, port = sentinels.nodes
    sentinels.execute(port, "CONFIG SET", "bind", "127.0.0.1 127.0.0.2")
    sentinels.execute(port, "CONFIG SET", "replica-announce-ip", "127.0.0.2")
    sentinels.execute(port, "CLIENT KILL", "TYPE", "master")
    await wait_for_replicas(sentinels, "master-link-status", "ok", 3)
    assert await count_awaited(sentinels) == 2
