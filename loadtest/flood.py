"""Works out what became of the flood."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from loadtest.measurements import Flood, percentile

_REFUSALS: Final = {409, 429}


@dataclass(slots=True)
class Offer:
    """One update of the flood. Times are those of ``time.perf_counter``.

    Attributes:
        request_id: empty for a press.
        scored_s: when the typed guess was scored, or the press got its toast.
        is_dropped: it was still at Telegram when the flood ended.
        is_garbled: the toast showed other emoji than the player had tapped.
    """

    sent_s: float
    update_id: int
    request_id: str = ""
    scored_s: float | None = None
    is_dropped: bool = False
    is_garbled: bool = False


class Response(NamedTuple):
    """A response of the Mini App. The status is 0 if the connection failed."""

    status: int
    latency_ms: float

    @property
    def is_miss(self) -> bool:
        """Whether the request got no response, or was malformed or unauthorized."""
        is_client_error = 400 <= self.status < 500 and self.status not in _REFUSALS
        return is_client_error or not self.status


def summarize_offers(offers: Sequence[Offer], ended_s: float) -> Flood:
    """Count the offers as of the flood's end. Call this once the bot has emptied its queues.

    An update that reached the bot but was never answered counts as refused. That includes a press
    that took effect too late for its toast.
    """
    scored = 0
    latencies_ms = []
    for offer in offers:
        if offer.scored_s is not None:
            if offer.scored_s <= ended_s:
                scored += 1
            latencies_ms.append((offer.scored_s - offer.sent_s) * 1000)
        elif offer.is_dropped:  # it has waited at least this long
            latencies_ms.append((ended_s - offer.sent_s) * 1000)
    return Flood(
        offered=len(offers),
        scored=scored,
        refused=len(offers) - len(latencies_ms),
        waiting=len(latencies_ms) - scored,
        garbled=sum(offer.is_garbled for offer in offers),
        **_summarize_latencies(latencies_ms),
    )


def summarize_responses(offered: int, responses: Sequence[Response]) -> Flood:
    """Count Mini App requests. A request that found no free connection counts as waiting."""
    latencies_ms = [each.latency_ms for each in responses if 200 <= each.status < 400]
    return Flood(
        offered=offered,
        scored=len(latencies_ms),
        refused=len(responses) - len(latencies_ms),
        waiting=offered - len(responses),
        **_summarize_latencies(latencies_ms),
    )


def _summarize_latencies(latencies_ms: Sequence[float]) -> dict[str, int]:
    if not latencies_ms:
        return {}
    percents = {"p50_ms": 50, "p95_ms": 95, "max_ms": 100}
    return {name: round(percentile(latencies_ms, percent)) for name, percent in percents.items()}
