"""Adapts the size of polls to the connection. A full poll can have 4 MiB."""

from typing import Final

from bot.telegram.client.api import CutResponseError, NotSentError
from bot.telegram.client.reachability import is_network_failure
from bot.telegram.inbound.shedding import FULL_POLL

_SLOW_S: Final = 3
"""A poll that fails later than this may have been too large to arrive in time."""
_MAX_FAILURES: Final = 4
_TARGET_S: Final = 6
"""How long a poll should take at most. That leaves a margin before its timeout."""
_MAX_GROWTH: Final = 2
"""The next updates may be much longer than the last ones."""


class PollSize:
    """How many updates a poll asks for.

    Polls shrink only if their size may be the cause of a failure. Otherwise a flaky connection
    would make them ever smaller, and the bot would fall behind.
    """

    def __init__(self) -> None:
        self.limit = FULL_POLL
        self._failures = 0
        """The failures since the last success or change of size. Some count more than once."""

    def record_success(self, poll_s: float) -> None:
        """Grow by as much as the poll's duration allows, and at least by one."""
        growth = _TARGET_S / max(poll_s, _TARGET_S / _MAX_GROWTH)
        grown = max(int(self.limit * growth), self.limit + 1)
        self.limit = min(grown, FULL_POLL)
        self._failures = 0

    def record_failure(self, error: Exception, poll_s: float) -> None:
        """Shrink to a tenth after four failures in a row.

        A slow failure counts twice, and so does a response that broke off. So polls shrink after
        one response that arrives too slowly, or after two timeouts behind a proxy that buffers.
        """
        if not is_network_failure(error) or isinstance(error, NotSentError):
            return
        weight = 1
        if poll_s > _SLOW_S:
            weight *= 2
        if isinstance(error, CutResponseError):
            weight *= 2
        self._failures += weight
        if self._failures >= _MAX_FAILURES:
            self.limit = max(self.limit // 10, 1)
            self._failures = 0
