from loadtest.flood_summary import (
    Offer,
    Response,
    count_steadily_scored,
    summarize_offers,
    summarize_responses,
)
from loadtest.measurements import Flood


def test_every_sent_guess_is_counted_as_scored_rejected_or_waiting() -> None:
    offers = [
        Offer(0, 1, scored_s=1, is_garbled=True),
        Offer(8, 2, scored_s=12),
        Offer(7, 3, is_dropped=True),
        Offer(5, 4),
    ]
    assert summarize_offers(offers, ended_s=10) == Flood(
        offered=4,
        scored=1,
        refused=1,
        waiting=2,
        stored=2,
        garbled=1,
        p50_ms=3_000,
        p95_ms=4_000,
        max_ms=4_000,
    )


def test_steady_throughput_excludes_the_initial_backlog_and_guesses_scored_too_late() -> None:
    steady = [Offer(6, 1, scored_s=7), Offer(6, 2)]
    assert count_steadily_scored([*steady, Offer(1, 3, scored_s=6)], since_s=5, ended_s=10) == 1
    assert count_steadily_scored([*steady, Offer(6, 3, scored_s=11)], since_s=5, ended_s=10) == 1


def test_miniapp_requests_without_response_are_counted_as_waiting() -> None:
    flood = summarize_responses(5, [Response(200, 30), Response(429, 1), Response(409, 1)])
    assert flood.describe() == "1 of 5 processed, 2 rejected, 2 pending, p95 30 ms"


def test_miniapp_rejections_are_not_counted_as_load_generator_errors() -> None:
    statuses = [0, 200, 401, 409, 429, 503]
    assert [status for status in statuses if Response(status, 1).is_miss] == [0, 401]
