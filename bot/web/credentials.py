"""Finds the credentials of a request to the console or the Mini App."""

from starlette.datastructures import Headers


def read_credentials(headers: Headers) -> str:
    """Return a text like ``Bearer TOKEN``, or an empty string.

    Our pages send X-Authorization, because a proxy with basic authentication needs Authorization
    for itself. Other clients may send either.
    """
    return headers.get("x-authorization") or headers.get("authorization", "")
