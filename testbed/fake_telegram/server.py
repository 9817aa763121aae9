"""The Bot API's HTTP server, with fault injection."""

import asyncio
import json
import socket
import struct
import traceback
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qsl

from testbed.fake_telegram.errors import ApiError
from testbed.fake_telegram.faults import Fault
from testbed.fake_telegram.http_messages import read_http
from testbed.fake_telegram.methods import Call
from testbed.fake_telegram.text import Json

if TYPE_CHECKING:
    from testbed.fake_telegram.telegram import FakeTelegram

_NO_FAULT: Final = Fault()
_RESET: Final = struct.pack("ii", 1, 0)


class Server:
    """Serves ``telegram`` to clients that have its token."""

    def __init__(self, telegram: FakeTelegram) -> None:
        self._telegram = telegram
        self._connections: set[asyncio.Task[None]] = set()

    async def start(self, host: str, port: int) -> int:
        """Start listening and return the port."""
        self._listener = await asyncio.start_server(self._serve, host, port)
        return int(self._listener.sockets[0].getsockname()[1])

    async def close(self) -> None:
        """Close all connections."""
        self._listener.close()
        for connection in self._connections:
            connection.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._connections.add(task)
        try:
            while True:
                request_line, _, body = await read_http(reader)
                content = (
                    json.loads(body)
                    if body.startswith((b"{", b"["))
                    else dict(parse_qsl(body.decode()))
                )
                await self._telegram.cross_network()
                await self._answer(request_line.split()[1], content, writer)
        except OSError, EOFError:
            pass
        finally:
            self._connections.discard(task)
            writer.close()

    async def _answer(self, path: str, content: Any, writer: asyncio.StreamWriter) -> None:
        token, _, method = path.removeprefix("/bot").partition("/")
        method = self._telegram.methods.find(method)
        fault = self._find_fault(method, content)
        answer: Json = {"ok": False}
        try:
            answer = {"ok": True, "result": await self._call(token, method, content, fault)}
            status = 200
        except ApiError as error:
            status = error.status
            answer |= {"error_code": status, "description": str(error)}
            if error.parameters:
                answer["parameters"] = error.parameters
        except Exception:  # noqa: BLE001 - a bug here must fail the test
            status = 500
            self._telegram.problems.append(
                f"the fake failed at {path} {content}: {traceback.format_exc()}"
            )
        self._telegram.calls[method, status] += 1
        injected = None if fault is _NO_FAULT else fault
        self._telegram.on_call(Call(method, content, answer, injected))
        body = fault.body or self._telegram.encode_response(answer)
        kind = "text/html" if fault.body else "application/json"
        head = f"HTTP/1.1 {status} -\r\nContent-Type: {kind}\r\nContent-Length: {len(body)}\r\n"
        if fault.date:
            head += f"Date: {fault.date}\r\n"
        head += "\r\n"
        await self._telegram.cross_network()
        await self._write(head.encode() + body, fault, writer)

    def _find_fault(self, method: str, parameters: Json) -> Fault:
        faults = self._telegram.faults
        for fault in faults:
            if fault.matches(method, parameters):
                fault.times -= 1
                if not fault.times:
                    faults.remove(fault)
                return fault
        return _NO_FAULT

    async def _call(self, token: str, method: str, parameters: Json, fault: Fault) -> Any:
        if token != self._telegram.token:
            raise ApiError(401, "Unauthorized")
        if fault.retry_after_s:
            is_read = method.startswith("get")  # a 429 on a read doesn't block messages
            chat_id = 0 if is_read else int(parameters.get("chat_id", 0))
            raise self._telegram.limits.refuse(chat_id, fault.retry_after_s)
        if fault.status:
            raise ApiError(fault.status, fault.description)
        return await self._telegram.methods.call(method, parameters)

    async def _write(self, response: bytes, fault: Fault, writer: asyncio.StreamWriter) -> None:
        if fault.delay_ms:
            await asyncio.sleep(fault.delay_ms / 1_000)
        if fault.drops:
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            writer.transport.abort()
            raise ConnectionResetError
        if fault.drip_ms:
            for byte in response:
                writer.write(bytes([byte]))
                await asyncio.sleep(fault.drip_ms / 1_000)
            return
        writer.write(response)
        await writer.drain()
