"""Summarizes how many flood updates were processed, rejected or still pending."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from loadtest.measurements import Flood, percentile

_REJECTIONS: Final = {409, 429}


@dataclass(slots=True)
class Offer:
    """One update sent as part of the flood. Timestamps come from ``time.perf_counter``.

    Attributes:
        request_id: The idempotency key of a text message. Empty for a button press.
        scored_s: When the guess was scored or the callback query was answered.
        is_dropped: Whether the update was still pending in Telegram when the flood ended.
        is_garbled: Whether the toast showed different emoji from those the player pressed.
    """

    sent_s: float
    update_id: int
    request_id: str = ""
    scored_s: float | None = None
    is_dropped: bool = False
    is_garbled: bool = False


class Response(NamedTuple):
    """An HTTP response from the Mini App. The status is 0 if the connection failed."""

    status: int
    latency_ms: float

    @property
    def is_miss(self) -> bool:
        """Whether the request got no response, or was malformed or unauthorized."""
        is_client_error = 400 <= self.status < 500 and self.status not in _REJECTIONS
        return is_client_error or not self.status


def summarize_offers(offers: Sequence[Offer], ended_s: float) -> Flood:
    """Summarize the updates as of the end of the flood. Call this after the queues have drained.

    An update that reached the bot but got no result counts as rejected. This includes button
    presses that were applied too late to answer the callback query.
    """
    scored = 0
    latencies_ms = []
    for offer in offers:
        if offer.scored_s is not None:
            if offer.scored_s <= ended_s:
                scored += 1
            latencies_ms.append((offer.scored_s - offer.sent_s) * 1000)
        elif offer.is_dropped:  # a lower bound on the latency
            latencies_ms.append((ended_s - offer.sent_s) * 1000)
    return Flood(
        offered=len(offers),
        scored=scored,
        refused=len(offers) - len(latencies_ms),
        waiting=len(latencies_ms) - scored,
        stored=sum(offer.scored_s is not None for offer in offers),
        garbled=sum(offer.is_garbled for offer in offers),
        **_summarize_latencies(latencies_ms),
    )


def count_steadily_scored(offers: Sequence[Offer], since_s: float, ended_s: float) -> int:
    """Count the guesses that were admitted in a period, or those scored in it if they are fewer.

    The scored count alone would include the backlog from before load shedding started.
    """
    admitted = 0
    scored = 0
    for offer in offers:
        if offer.scored_s is not None:
            admitted += since_s <= offer.sent_s
            scored += since_s <= offer.scored_s <= ended_s
    return min(admitted, scored)


def summarize_responses(offered: int, responses: Sequence[Response]) -> Flood:
    """Summarize Mini App requests. Those skipped for lack of a connection count as waiting."""
    latencies_ms = [each.latency_ms for each in responses if 200 <= each.status < 400]
    return Flood(
        offered=offered,
        scored=len(latencies_ms),
        refused=len(responses) - len(latencies_ms),
        waiting=offered - len(responses),
        stored=len(latencies_ms),
        **_summarize_latencies(latencies_ms),
    )


def _summarize_latencies(latencies_ms: Sequence[float]) -> dict[str, int]:
    if not latencies_ms:
        return {}
    return {"p95_ms": round(percentile(latencies_ms, 95)), "max_ms": round(max(latencies_ms))}
