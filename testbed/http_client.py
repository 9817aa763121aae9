"""An HTTP client that is cheap to create."""

import ssl
from functools import partial
from typing import Final

import httpx

open_http: Final = partial(
    httpx.AsyncClient, trust_env=False, verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
)
"""Ignores proxies, and skips loading CA certificates (0.1 s), because test servers need neither."""
