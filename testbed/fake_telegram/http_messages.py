"""Minimal HTTP: keep-alive connections and bodies with a Content-Length."""

import asyncio
import json
from typing import Final

to_json: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


async def read_http(reader: asyncio.StreamReader) -> tuple[str, dict[str, str], bytes]:
    """Read a message: its first line, its headers by lower-case names, and its body."""
    head = await reader.readuntil(b"\r\n\r\n")
    first_line, *lines = head.decode("latin-1").split("\r\n")
    headers = {
        name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)
    }
    return first_line, headers, await reader.readexactly(int(headers.get("content-length", 0)))
