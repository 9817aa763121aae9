"""An HTTP client that is cheap to create."""

import ssl
from functools import partial
from typing import Final

import httpx

open_http: Final = partial(httpx.AsyncClient, verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
"""Skips loading CA certificates, which takes 0.1 s, because the test servers use plain HTTP."""
