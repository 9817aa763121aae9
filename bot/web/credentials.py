"""Reads the credentials from console and Mini App requests."""

from starlette.datastructures import Headers


def read_credentials(headers: Headers) -> str:
    """Return the authorization header value, such as ``Bearer TOKEN``, or an empty string.

    Our pages send X-Authorization, because a proxy with basic authentication uses the Authorization
    header itself. Other clients may send either.
    """
    return headers.get("x-authorization") or headers.get("authorization", "")
