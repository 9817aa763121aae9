"""What the Bot API answers where it doesn't do what it is asked."""

from __future__ import annotations

from typing import Any


class ApiError(Exception):
    """A refusal in Telegram's words. Parameters such as ``retry_after`` are for programs."""

    def __init__(self, status: int, description: str, **parameters: Any) -> None:
        super().__init__(description)
        self.status = status
        self.parameters = parameters


def bad_request(description: str, **parameters: Any) -> ApiError:
    """400, by far the most frequent one."""
    return ApiError(400, f"Bad Request: {description}", **parameters)
