"""Adapts the getUpdates batch size to the connection speed. A full batch can reach 4 MiB."""

from typing import Final

from bot.telegram.client.api import CutResponseError, NotSentError
from bot.telegram.client.reachability import is_network_failure

_SLOW_S: Final = 3
"""If a poll fails after this many seconds, the response may have been too large to download."""
_MAX_FAILURES: Final = 4
_TARGET_S: Final = 6
"""Target maximum duration of a poll, which leaves a margin before the timeout."""
_MAX_GROWTH: Final = 2
"""Maximum growth factor per poll, since the next updates may be much larger than the last."""


class PollSize:
    """Adaptive value for the ``limit`` parameter of getUpdates.

    The limit is reduced only for failures that the response size could have caused. Otherwise a
    flaky connection would keep shrinking it until the bot fell behind.
    """

    def __init__(self, maximum: int) -> None:
        self.maximum: Final = maximum
        self.limit = maximum
        self._failures = 0
        """Weighted count of failures since the last success or size change."""

    def record_success(self, poll_s: float) -> None:
        """Raise the limit based on how fast the poll was, by at least one, up to the maximum."""
        growth = _TARGET_S / max(poll_s, _TARGET_S / _MAX_GROWTH)
        grown = max(int(self.limit * growth), self.limit + 1)
        self.limit = min(grown, self.maximum)
        self._failures = 0

    def record_failure(self, error: Exception, poll_s: float) -> None:
        """Record a failed poll, and divide the limit by ten after four consecutive failures.

        A failure counts double if it was slow, and double again if the response was truncated. The
        limit therefore drops after one slow, truncated response, or after two timeouts behind a
        buffering proxy.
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
