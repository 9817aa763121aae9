"""Bot API error responses."""

from typing import Any


class ApiError(Exception):
    """An error with Telegram's description and parameters such as ``retry_after``."""

    def __init__(self, status: int, description: str, **parameters: Any) -> None:
        super().__init__(description)
        self.status = status
        self.parameters = parameters


def bad_request(description: str, **parameters: Any) -> ApiError:
    """Build an HTTP 400 error."""
    return ApiError(400, f"Bad Request: {description}", **parameters)
