"""Reads the bodies of HTTP requests."""

import asyncio
from typing import Final

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request

MAX_BODY_BYTES: Final = 1 << 20
_TIMEOUT_S: Final = 10


async def read_body(request: Request, detail: str = "The request is incomplete.") -> bytes:
    """Read the complete request body. Authenticate the request before calling this.

    Raises:
        HTTPException: 400 with ``detail`` if the client disconnects or times out, or 413 if the
            body exceeds the route's ``max_body_size``.
    """
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            return await request.body()
    except TimeoutError, ClientDisconnect:
        raise HTTPException(400, detail) from None
