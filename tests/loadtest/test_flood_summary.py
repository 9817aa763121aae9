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
        p95_ms=4_000,
        max_ms=4_000,
    )


def test_steady_throughput_excludes_the_initial_backlog_and_guesses_scored_too_late() -> None:
    steady = [Offer(6, 1, scored_s=7), Offer(6, 2)]
    assert count_steadily_scored([*steady, Offer(1, 3, scored_s=6)], since_s=5, ended_s=10) == 1
    assert count_steadily_scored([*steady, Offer(6, 3, scored_s=11)], since_s=5, ended_s=10) == 1


def test_miniapp_requests_without_response_are_counted_as_waiting() -> None:
    flood = summarize_responses(5, [Response(200, 30), Response(429, 1), Response(409, 1)])
    assert flood == Flood(5, scored=1, refused=2, waiting=2, stored=1, p95_ms=30, max_ms=30)


def test_description_says_when_each_count_was_taken() -> None:
    flood = Flood(3_000, scored=700, refused=59, waiting=2_241, stored=2_900)
    assert flood.describe(flood_s=10) == (
        "The flood sent 3,000 updates. When it ended, 700 were processed (70/s) and 2,241 pending. "
        "After the queues had drained, 2,900 were processed and 59 rejected. "
        "The other 41 never reached the bot."
    )


def test_miniapp_rejections_are_not_counted_as_load_generator_errors() -> None:
    statuses = [0, 200, 401, 409, 429, 503]
    assert [status for status in statuses if Response(status, 1).is_miss] == [0, 401]
