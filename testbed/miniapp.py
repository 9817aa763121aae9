"""A Mini App client that uses the HTTP API without a browser."""

import json
from typing import Any
from uuid import uuid4

import httpx


class MiniAppClient:
    """One player's Mini App session.

    Args:
        http: a client with the Mini App's base URL.

    Attributes:
        states: the room states received while ``follow`` runs.
    """

    def __init__(self, http: httpx.AsyncClient) -> None:
        self._http = http
        self.states: list[dict[str, Any]] = []

    async def open(self, launch_data: str = "") -> None:
        """Get a token."""
        self._http.headers["authorization"] = f"tma {launch_data}".strip()
        async with self._http.stream("POST", "page/stream") as stream:
            session = json.loads((await anext(stream.aiter_lines())).removeprefix("data:"))
        self._http.headers["authorization"] = f"Bearer {session['token']}"

    async def post(self, path: str, **body: Any) -> httpx.Response:
        """Post a player action, with a new request ID unless one is given."""
        return await self._http.post(f"page/{path}", json={"id": str(uuid4()), **body})

    async def get(self, path: str) -> httpx.Response:
        return await self._http.get(f"page/{path}")

    async def follow(self, limit: int | None = None) -> None:
        """Collect states until the stream ends or ``limit`` have arrived."""
        async with self._http.stream("POST", "page/stream") as stream:
            async for line in stream.aiter_lines():
                if not line.startswith("data:"):
                    continue
                event = json.loads(line.removeprefix("data:"))
                if "round" in event:
                    self.states.append(event)
                if len(self.states) == limit:
                    return
