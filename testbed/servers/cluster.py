"""Runs a Valkey Cluster on loopback. Its primaries have equal ranges of slots."""

import contextlib
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, Self

from redis import Redis
from redis.crc import key_slot

from bot.runtime.valkey import EmbeddedValkey
from testbed.ports import reserve_port

_PRIMARIES: Final = 3
_SLOTS: Final = 16_384
_READY_S: Final = 30
_OPTIONS: Final = {
    "bind": "127.0.0.1",
    "cluster-enabled": "yes",
    "cluster-node-timeout": "2000",  # as docs/cluster.md advises
    "cluster-require-full-coverage": "no",
    "cluster-allow-replica-migration": "no",
    "repl-diskless-sync-delay": "0",
}


class Cluster:
    """A context manager for a cluster with ``replicas`` per primary. Ports identify nodes."""

    def __init__(self, data_dir: Path, replicas: int = 0) -> None:
        self._data_dir = data_dir
        self._replicas = replicas
        self._stack = contextlib.ExitStack()
        self._nodes: dict[int, EmbeddedValkey] = {}

    @property
    def url(self) -> str:
        return f"redis://127.0.0.1:{min(self._nodes)}"

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as stack:
            for _ in range(_PRIMARIES * (1 + self._replicas)):
                self._start_node(stack)
            self._wait_for_all(self._knows_all_nodes)
            self._assign_replicas()
            self._wait_for_all(self._knows_all_roles)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def list_primaries(self) -> list[int]:
        return [port for port in self._nodes if self.execute(port, "ROLE")[0] == "master"]

    def find_primary(self, tag: str) -> int:
        """Return the node that has the keys with this hash tag."""
        slot = key_slot(tag.encode())
        slot_ranges = self.execute(min(self._nodes), "CLUSTER", "SLOTS")
        for first, last, primary, *_replicas in slot_ranges:
            if first <= slot <= last:
                _host, port, *_ = primary
                return int(port)
        raise LookupError(f"no node has the slot of {tag}")

    def move_slot(self, tag: str) -> None:
        """Move the keys with this hash tag to another primary, and wait until they are there."""
        slot = key_slot(tag.encode())
        source = self.find_primary(tag)
        target = min(set(self.list_primaries()) - {source})
        target_id = self.execute(target, "CLUSTER", "MYID")
        self.execute(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target_id)
        self._wait_for_all(lambda _: self.find_primary(tag) == target)

    def kill_primary(self, tag: str) -> None:
        node = self._nodes.pop(self.find_primary(tag))
        assert node.pid is not None
        os.kill(node.pid, signal.SIGKILL)

    def execute(self, port: int, *command: str | int) -> Any:
        client: Any = Redis.from_url(self._nodes[port].url, decode_responses=True)
        with client:
            return client.execute_command(*command)

    def _start_node(self, stack: contextlib.ExitStack) -> None:
        """Start a node, and introduce it to the earlier nodes. The first nodes get the slots."""
        earlier = list(self._nodes)
        number = len(earlier)
        port = reserve_port()
        bus_port = reserve_port()
        options = _OPTIONS | {"port": str(port), "cluster-port": str(bus_port)}
        node = EmbeddedValkey(self._data_dir / str(port), options=options)
        self._nodes[port] = stack.enter_context(node)
        self.execute(port, "CONFIG", "SET", "shutdown-on-sigterm", "now force")
        self.execute(port, "CLUSTER", "SET-CONFIG-EPOCH", number + 1)
        if number < _PRIMARIES:
            first = number * _SLOTS // _PRIMARIES
            last = (number + 1) * _SLOTS // _PRIMARIES - 1
            self.execute(port, "CLUSTER", "ADDSLOTSRANGE", first, last)
        for other in earlier:
            self.execute(other, "CLUSTER", "MEET", "127.0.0.1", port, bus_port)

    def _assign_replicas(self) -> None:
        ports = list(self._nodes)
        for number, replica in enumerate(ports[_PRIMARIES:]):
            primary_id = self.execute(ports[number % _PRIMARIES], "CLUSTER", "MYID")
            self.execute(replica, "CLUSTER", "REPLICATE", primary_id)

    def _knows_all_nodes(self, port: int) -> bool:
        return str(self.execute(port, "CLUSTER", "NODES")).count("master") == len(self._nodes)

    def _knows_all_roles(self, port: int) -> bool:
        """Return whether a node is healthy, in sync with its primary, and knows all node roles."""
        if "cluster_state:ok" not in self.execute(port, "CLUSTER", "INFO"):
            return False
        if self.execute(port, "INFO").get("master_link_status") == "down":
            return False
        return str(self.execute(port, "CLUSTER", "NODES")).count("master") == _PRIMARIES

    def _wait_for_all(self, is_ready: Callable[[int], bool]) -> None:
        deadline_s = time.monotonic() + _READY_S
        while not all(map(is_ready, self._nodes)):
            assert time.monotonic() < deadline_s, f"the cluster was not ready within {_READY_S} s"
            time.sleep(0.05)
