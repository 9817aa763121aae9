"""Runs a primary, two replicas and three sentinels on loopback."""

import contextlib
import os
import signal
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from redis import Redis
from redis.exceptions import ConnectionError as RedisConnectionError

from bot.runtime.valkey import EmbeddedValkey
from testbed.ports import reserve_port
from testbed.waiting import wait_until

PASSWORD: Final = "s3cret@/nodes"  # noqa: S105 - for servers on loopback
SENTINEL_PASSWORD: Final = "s3cret-sentinels"  # noqa: S105 - for servers on loopback

_READY_MS: Final = 30_000
_NODE_OPTIONS: Final = {
    "bind": "127.0.0.1",
    "repl-diskless-sync-delay": "0",
    "shutdown-timeout": "0",
    "masterauth": PASSWORD,
}
# The timeouts are those of docs/cluster.md.
_SENTINEL_CONFIG: Final = f"""\
bind 127.0.0.1
port {{port}}
requirepass {SENTINEL_PASSWORD}
sentinel monitor game 127.0.0.1 {{primary}} 2
sentinel auth-pass game {PASSWORD}
sentinel down-after-milliseconds game 2000
sentinel failover-timeout game 5000
"""


@dataclass(frozen=True, slots=True)
class Sentinels:
    """The processes by port. The first node starts as the primary."""

    nodes: dict[int, EmbeddedValkey]
    sentinels: dict[int, subprocess.Popen[bytes]]

    @property
    def url(self) -> str:
        hosts = ",".join(f"127.0.0.1:{port}" for port in self.sentinels)
        password = quote(PASSWORD, safe="")
        return f"redis+sentinel://:{password}@{hosts}/game?sentinel_password={SENTINEL_PASSWORD}"

    def fail_over(self) -> None:
        """Promote a replica, without stopping the writes to the primary first."""
        port, *_ = self.sentinels
        _execute(port, SENTINEL_PASSWORD, "SENTINEL", "FAILOVER", "game")

    def has_replaced_primary(self) -> bool:
        """Return whether the first node has become a replica."""
        port, *_ = self.nodes
        return bool(_execute(port, PASSWORD, "INFO")["role"] == "slave")

    def execute(self, port: int, *command: str | int) -> Any:
        """Run a command on a node or a sentinel."""
        return _execute(port, PASSWORD if port in self.nodes else SENTINEL_PASSWORD, *command)

    def kill_node(self, port: int) -> None:
        """End a node without a shutdown."""
        _send_signal(self.nodes[port], signal.SIGKILL)

    def freeze_first_machine(self) -> None:
        """Stop the primary and a sentinel without closing connections, as a power cut does."""
        primary, *_ = self.nodes.values()
        its_sentinel, *_ = self.sentinels.values()
        _send_signal(primary, signal.SIGSTOP)
        its_sentinel.send_signal(signal.SIGSTOP)


@contextlib.asynccontextmanager
async def run_sentinels(data_dir: Path) -> AsyncIterator[Sentinels]:
    with contextlib.ExitStack() as stack:
        nodes = {}
        for _ in range(3):
            port = reserve_port()
            node = EmbeddedValkey(data_dir / str(port), options=_NODE_OPTIONS | {"port": str(port)})
            nodes[port] = stack.enter_context(node)
            stack.callback(_send_signal, node, signal.SIGKILL)
            _execute(port, None, "CONFIG SET", "requirepass", PASSWORD)
        primary, *replicas = nodes
        for port in replicas:
            _execute(port, PASSWORD, "REPLICAOF", "127.0.0.1", primary)
            await wait_until(partial(_is_in_sync, port), "the replica is in sync", _READY_MS)

        binary = _execute(primary, PASSWORD, "INFO")["executable"]
        sentinels = {}
        for _ in range(3):
            port = reserve_port()
            config = data_dir / f"sentinel-{port}.conf"
            config.write_text(_SENTINEL_CONFIG.format(port=port, primary=primary))
            command = [binary, config, "--sentinel", "--logfile", config.with_suffix(".log")]
            process = subprocess.Popen(command)  # noqa: ASYNC220 - nothing else runs yet
            sentinels[port] = stack.enter_context(process)
            stack.callback(process.kill)
        for port in sentinels:
            await wait_until(
                partial(_knows_all, port), "the sentinels are ready", _READY_MS, poll_ms=50
            )
        yield Sentinels(nodes, sentinels)


def _send_signal(node: EmbeddedValkey, number: signal.Signals) -> None:
    if node.pid is not None:  # a test may have killed it
        os.kill(node.pid, number)


def _is_in_sync(port: int) -> bool:
    return bool(_execute(port, PASSWORD, "INFO")["master_link_status"] == "up")


def _knows_all(port: int) -> bool:
    try:
        primary = _execute(port, SENTINEL_PASSWORD, "INFO")["master0"]
    except RedisConnectionError:
        return False
    return (primary["slaves"], primary["sentinels"]) == (2, 3)


def _execute(port: int, password: str | None, *command: str | int) -> Any:
    client: Any = Redis.from_url(f"redis://127.0.0.1:{port}", password=password)
    with client:
        return client.execute_command(*command)
