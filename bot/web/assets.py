"""Static files. Anyone can request them, so they are read and compressed only once."""

import gzip
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

_MEDIA_TYPES: Final = {".js": "text/javascript", ".css": "text/css"}


class Asset:
    """A static file in memory. It is sent compressed to clients that accept gzip."""

    def __init__(self, content: bytes, media_type: str) -> None:
        self._content = content
        self._compressed = gzip.compress(content)
        self._media_type = media_type

    def respond(self, request: Request, headers: Mapping[str, str]) -> Response:
        """Respond with the content and ``headers``, using gzip if the request accepts it."""
        headers = {**headers, "vary": "accept-encoding"}
        content = self._content
        if "gzip" in request.headers.get("accept-encoding", ""):
            headers["content-encoding"] = "gzip"
            content = self._compressed
        return Response(content, headers=headers, media_type=self._media_type)


class AssetFolder:
    """Serves the JavaScript and CSS files in a directory."""

    def __init__(self, folder: Path) -> None:
        self._assets = {
            path.name: Asset(path.read_bytes(), _MEDIA_TYPES[path.suffix])
            for path in folder.iterdir()
            if path.suffix in _MEDIA_TYPES
        }

    def respond(self, request: Request, headers: Mapping[str, str]) -> Response:
        """Respond with the file given by the ``name`` path parameter.

        Raises:
            HTTPException: 404 if there is no such file.
        """
        asset = self._assets.get(request.path_params["name"])
        if asset is None:
            raise HTTPException(404)
        return asset.respond(request, headers)
