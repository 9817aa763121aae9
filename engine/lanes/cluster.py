"""Uses a Valkey Cluster as several single servers: each client follows the slot of one hash tag.

So scripts, pipelines, locks and WAIT work as on a single server. ``Server`` closes a client's
connections when its slot has moved, and new connections find the slot again.
"""

import asyncio
import random
from typing import Any, Final

from redis.asyncio import Connection, ConnectionPool, SSLConnection
from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import MovedError

from engine.lanes.server import COMMON_TAG, SharedRedis

Address = tuple[str, int]

_CONNECT_S: Final = 1
_ANSWER_S: Final = 3
"""A node without power closes no connection. After this time its replica may have taken over."""


class ClusterRedis(SharedRedis):
    """A client for the keys with one hash tag. It opens and closes the clients for other tags.

    Connections copy the options of ``seed``, a client of any node, and ask ``nodes`` for the slot.
    """

    def __init__(self, seed: SharedRedis, nodes: list[Address], tag: str = COMMON_TAG) -> None:
        has_tls = seed.connection_pool.connection_class is SSLConnection
        connection_class = _TlsSlotConnection if has_tls else _SlotConnection
        options = seed.connection_pool.connection_kwargs | {"socket_timeout": _ANSWER_S}
        pool = ConnectionPool(connection_class, nodes=nodes, tag=tag, **options)
        super().__init__(connection_pool=pool)
        self._seed = seed
        self._nodes = nodes

    def for_tag(self, tag: str) -> SharedRedis:
        if tag not in self.clients:
            self.clients[tag] = ClusterRedis(self._seed, self._nodes, tag)
        return self.clients[tag]

    async def __aexit__(self, *_: object) -> None:
        for client in self.clients.values():
            await client.connection_pool.aclose()


async def list_nodes(seed: SharedRedis) -> list[Address]:
    """Return the addresses of a cluster's primaries and replicas, and the seed's own."""
    options = seed.connection_pool.connection_kwargs
    # The seed's name may still lead to the cluster when all other addresses have changed.
    nodes = {(options.get("host", "localhost"), options.get("port", 6379))}
    slot_ranges = await seed.execute_command("CLUSTER", "SLOTS")
    for _first_slot, _last_slot, *owners in slot_ranges:
        nodes.update((host.decode(), port) for host, port, *_ in owners)
    return list(nodes)


class _SlotConnection(Connection):
    """Connects to the node that has the slot of ``tag`` at this moment."""

    def __init__(self, *, nodes: list[Address], tag: str, **options: Any) -> None:
        super().__init__(**options)
        self._nodes = nodes
        self._tag = tag

    async def connect_check_health(self, *_: object, **__: object) -> None:
        """Ask any node for the slot. redis-py calls this method whenever it needs a socket."""
        if self.is_connected:
            return None
        for node in random.sample(self._nodes, len(self._nodes)):
            try:
                return await self._connect_to(node)
            except MovedError as moved:
                return await self._connect_to(moved.node_addr)
            except RedisConnectionError:
                continue
        raise RedisConnectionError("no node of the cluster answers")

    async def _connect_to(self, node: Address) -> None:
        """Connect to a node. Raises `MovedError` if another node has the slot."""
        self.host, self.port = node
        try:
            async with asyncio.timeout(_CONNECT_S):
                await super().connect_check_health()
                await self.send_command("EXISTS", self._tag)
                await self.read_response()
        except BaseException as error:
            await self.disconnect(nowait=True)
            if isinstance(error, TimeoutError):
                raise RedisConnectionError(f"{self.host}:{self.port} doesn't answer") from None
            raise


class _TlsSlotConnection(_SlotConnection, SSLConnection):
    pass
