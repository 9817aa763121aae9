"""Simulates failures of the network between a client and a server."""

import asyncio
import contextlib
import math
import socket
import struct
from pathlib import Path
from typing import Final, Self

_RESET: Final = struct.pack("ii", 1, 0)


class Link:
    """A proxied connection. It drops bytes while stalled."""

    def __init__(self, client: asyncio.StreamWriter) -> None:
        self.client = client
        self.passes_requests = self.passes_responses = True


class Proxy:
    """Forwards connections from ``port`` on loopback to ``server``, a unix socket or a port.

    A request above ``max_request_bytes`` stalls its connection, like a link with a wrong MTU.
    ``round_trip_ms`` delays every response, like a distant server.
    """

    def __init__(self, server: Path | int) -> None:
        self.server = server
        self.port = 0
        self.max_request_bytes = math.inf
        self.round_trip_ms = 0
        self.has_dropped = False
        self._is_silent = False
        self._links: dict[asyncio.Task[None], Link] = {}

    async def __aenter__(self) -> Self:
        await self.listen()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._listener.close()
        tasks = list(self._links)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def listen(self) -> None:
        """Accept connections."""
        self._listener = await asyncio.start_server(self._serve, "127.0.0.1", self.port)
        self.port = self._listener.sockets[0].getsockname()[1]

    def refuse(self) -> None:
        """Cut all connections and refuse new connections, as if the server had ended."""
        self._listener.close()
        self.cut()

    def cut(self) -> None:
        """Reset all open connections."""
        for link in self._links.values():
            with contextlib.suppress(OSError, ValueError):  # already closed
                link.client.get_extra_info("socket").setsockopt(
                    socket.SOL_SOCKET, socket.SO_LINGER, _RESET
                )
            link.client.transport.abort()

    def stall(self, *, only_responses: bool = False) -> None:
        """Drop all traffic on the open connections, or only the responses."""
        for link in self._links.values():
            link.passes_requests = only_responses
            link.passes_responses = False

    def silence(self) -> None:
        """Drop all bytes of open and new connections, as if the network had failed."""
        self._is_silent = True
        self.stall()

    async def restore(self) -> None:
        """Undo ``refuse`` or ``silence``. Open connections are reset because they lost data."""
        self._is_silent = False
        self.cut()
        if not self._listener.is_serving():
            await self.listen()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        link = self._links[task] = Link(writer)
        if self._is_silent:
            self.stall()
        writers = [writer]
        try:
            server_reader, server_writer = await self._connect()
            writers.append(server_writer)
            await asyncio.gather(
                self._pass(reader, server_writer, link, "passes_requests"),
                self._pass(server_reader, writer, link, "passes_responses"),
            )
        except OSError:
            pass
        finally:
            del self._links[task]
            for each in writers:
                each.close()

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if isinstance(self.server, Path):
            return await asyncio.open_unix_connection(str(self.server))
        return await asyncio.open_connection("127.0.0.1", self.server)

    async def _pass(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, link: Link, flag: str
    ) -> None:
        with contextlib.suppress(OSError, RuntimeError):  # uvloop's error for a closed connection
            while chunk := await reader.read(65_536):
                if flag == "passes_requests" and len(chunk) > self.max_request_bytes:
                    link.passes_requests = False
                    self.has_dropped = True
                if flag == "passes_responses" and self.round_trip_ms:
                    await asyncio.sleep(self.round_trip_ms / 1_000)
                if getattr(link, flag):
                    writer.write(chunk)
                    await writer.drain()
        writer.close()


class FullPooler(Proxy):
    """Simulates a connection pooler that rejects clients over its connection limit.

    https://www.postgresql.org/docs/current/protocol.html
    """

    def __init__(self, server: Path, limit: int, code: str, message: str) -> None:
        super().__init__(server)
        self._limit = limit
        fields = f"SFATAL\0C{code}\0M{message}\0\0".encode()
        self._refusal = b"E" + (4 + len(fields)).to_bytes(4) + fields

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._links) < self._limit:
            await super()._serve(reader, writer)
            return
        with contextlib.closing(writer):
            await reader.read(8)
            writer.write(b"N")  # no TLS
            await reader.read(1_000)
            writer.write(self._refusal)
