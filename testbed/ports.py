"""Reserves loopback ports for servers that start a moment later, often in another process."""

import random
import socket
from contextlib import suppress
from typing import Final

_PORTS: Final = range(10_000, 32_000)
"""Below the ephemeral ports, which any outgoing connection can get."""
_RANDOM: Final = random.SystemRandom()  # parallel tests must not share a seed


def reserve_port(preferred: int | None = None) -> int:
    """Return a free TCP port that no other caller gets while this process lives.

    The reservation is a UDP socket with the same number, so the TCP port stays free for the server.
    """
    port = preferred or _RANDOM.choice(_PORTS)
    while not _try_to_reserve(port):
        port = _RANDOM.choice(_PORTS)
    return port


def _try_to_reserve(port: int) -> bool:
    address = ("127.0.0.1", port)
    with suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as reservation:
        reservation.bind(address)
        socket.create_server(address).close()
        reservation.detach()  # it stays open until the process ends
        return True
    return False


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
