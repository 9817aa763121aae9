"""Load shedding, against a simulated queue at Telegram. Time is simulated too."""

import heapq
import random
from bisect import bisect
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import count
from typing import Final, NamedTuple

import pytest

from bot.telegram.client.api import Json
from bot.telegram.inbound.receiving.rates import MAX_KEYS
from bot.telegram.inbound.receiving.shedding import Shedder
from engine.service.core.capacity import DEFAULT_CAPACITY
from engine.service.core.telemetry.metrics import Metrics

FULL_POLL = DEFAULT_CAPACITY.poll_size

_EPOCH_S: Final = 1_800_000_000
_FETCH_RATE: Final = 5_000
"""Updates per second that the simulated bot can download and drop."""
_FLOODED_CHAT: Final = 0


class Text(NamedTuple):
    sent_s: float
    role: str
    tg_chat_id: int
    tg_user_id: int


def flood(
    rate: int, seconds: int, *, rooms: int = 1, accounts: int = 300, role: str = "flooder"
) -> Iterator[Text]:
    """Yield the texts of accounts that take turns, at random moments."""
    rng = random.Random(role)
    sent_s = 0.0
    for number in count():
        sent_s += rng.expovariate(rate)
        if sent_s >= seconds:
            return
        account = number % accounts
        first_user_id = 1_000 if role == "flooder" else 10**9
        yield Text(sent_s, role, account % rooms, first_user_id + account)


def play(role: str, tg_user_id: int, interval_s: float, seconds: int) -> Iterator[Text]:
    """Yield the texts of one player in the first flooded room."""
    for number in range(int(seconds / interval_s)):
        yield Text(number * interval_s + tg_user_id / 10, role, _FLOODED_CHAT, tg_user_id)


@dataclass
class Bot:
    """Polls a FIFO queue. A poll takes a round trip, plus the time to process what it admits."""

    capacity: int
    round_trip_ms: int = 30
    now_s: float = 0
    metrics: Metrics = field(default_factory=Metrics)
    delays_s: list[tuple[Text, float]] = field(default_factory=list)
    dropped: list[Text] = field(default_factory=list)
    admitted: Counter[str] = field(default_factory=Counter)
    caught_up_s: list[float] = field(default_factory=list)
    max_behind_ms: int = 0

    def __post_init__(self) -> None:
        self.shedder = Shedder(self.metrics)
        self._update_ids = count()

    def receive(self, *traffic: Iterable[Text]) -> None:
        """Poll until all texts have been fetched."""
        pending = deque(heapq.merge(*traffic))
        sent_times_s = [text.sent_s for text in pending]
        while pending:
            self.now_s = max(self.now_s + self.round_trip_ms / 1_000, pending[0].sent_s)
            texts: dict[int, Text] = {}
            while pending and pending[0].sent_s <= self.now_s and len(texts) < FULL_POLL:
                texts[next(self._update_ids)] = pending.popleft()
            self._process(texts)
            if self.shedder.detector.full_polls % 5 == 1:
                backlog = bisect(sent_times_s, self.now_s) - len(sent_times_s) + len(pending)
                self.shedder.detector.record_backlog(backlog)

    def _process(self, texts: dict[int, Text]) -> None:
        if len(texts) < FULL_POLL:
            self.caught_up_s.append(self.now_s)
        self.delays_s += [(text, self.now_s - text.sent_s) for text in texts.values()]
        updates = [_build_update(update_id, text) for update_id, text in texts.items()]
        admitted = self.shedder.shed(updates, int((_EPOCH_S + self.now_s) * 1_000))
        self.max_behind_ms = max(self.max_behind_ms, self.metrics.polling_behind_ms)
        self.admitted.update(texts.pop(update["update_id"]).role for update in admitted)
        self.dropped += texts.values()
        self.now_s += len(updates) / _FETCH_RATE + len(admitted) / self.capacity

    def find_max_delay_s(self, since_s: float) -> float:
        return max(delay_s for text, delay_s in self.delays_s if text.sent_s >= since_s)

    def count_dropped(self, role: str) -> int:
        return sum(text.role == role for text in self.dropped)


def _build_update(update_id: int, text: Text) -> Json:
    message = {
        "date": _EPOCH_S + int(text.sent_s),
        "chat": {"id": text.tg_chat_id},
        "from": {"id": text.tg_user_id},
        "text": "🍎🍌🍇🍓",
    }
    return {"update_id": update_id, "message": message}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rate", "round_trip_ms", "capacity", "rooms"),
    [(1_500, 5, 400, 1), (1_500, 5, 400, 20), (1_500, 5, 1_500, 1), (600, 100, 500, 20)],
)
def test_overload_is_shed_until_the_queue_is_short_and_only_flooders_lose_texts(
    rate: int, round_trip_ms: int, capacity: int, rooms: int
) -> None:
    bot = Bot(capacity, round_trip_ms)
    players = [play("ordinary", tg_user_id, 6, 40) for tg_user_id in range(5)]
    players.append(play("fast", 5, 2, 40))
    bot.receive(flood(rate, 40, rooms=rooms, accounts=rate), *players)
    assert bot.find_max_delay_s(since_s=30) < 0.7
    assert {text.role for text in bot.dropped} == {"flooder"}
    assert bot.max_behind_ms < 30_000


@pytest.mark.slow
@pytest.mark.parametrize("capacity", [400, 1_600])
def test_admitted_rate_follows_the_capacity_of_the_machine(capacity: int) -> None:
    bot = Bot(capacity, round_trip_ms=5)
    bot.receive(flood(2_000, 30))
    steady = sum(text.sent_s >= 10 for text, _ in bot.delays_s)
    steady -= sum(text.sent_s >= 10 for text in bot.dropped)
    spare_capacity = capacity * (1 - 2_000 / _FETCH_RATE)
    assert steady / 20 > spare_capacity / 2


def test_flood_within_capacity_is_admitted_completely() -> None:
    bot = Bot(capacity=3_000, round_trip_ms=100)
    bot.receive(flood(620, 15))
    assert not bot.dropped


@pytest.mark.parametrize(
    ("rate", "accounts", "capacity"),
    [(40, 200, 500), (100, 20, 500), (150, 1, 500), (200, 200, 300), (400, 400, 2_000)],
)
def test_backlog_that_built_up_slowly_is_admitted_completely(
    rate: int, accounts: int, capacity: int
) -> None:
    bot = Bot(capacity, now_s=3_600)
    bot.receive(flood(rate, 60, accounts=accounts))
    assert not bot.dropped


@pytest.mark.slow
def test_flood_at_the_end_of_a_slow_backlog_is_shed() -> None:
    bot = Bot(capacity=1_000, now_s=300)
    later = (text._replace(sent_s=text.sent_s + 300) for text in flood(1_500, 60))
    bot.receive(flood(20, 300, role="crowd"), later)
    assert bot.count_dropped("crowd") == 0
    assert bot.find_max_delay_s(since_s=355) < 0.7


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rate", "round_trip_ms", "capacity"),
    [(620, 100, 3_000), (2_000, 5, 6_000)],
)
def test_dropping_ends_within_ten_seconds_of_catching_up_after_a_stall(
    rate: int, round_trip_ms: int, capacity: int
) -> None:
    bot = Bot(capacity, round_trip_ms, now_s=6)
    bot.receive(flood(rate, 60))
    assert 0 < bot.dropped[-1].sent_s < bot.caught_up_s[0] + 10


@pytest.mark.slow
def test_script_is_shed_even_if_the_total_traffic_is_light() -> None:
    bot = Bot(capacity=150)
    bot.receive(flood(240, 60, accounts=1))
    assert bot.dropped


@pytest.mark.slow
def test_accounts_that_rotate_through_rooms_do_not_outrank_ordinary_players() -> None:
    bot = Bot(capacity=500)
    texts = enumerate(flood(1_200, 30, accounts=200))
    rotating = (text._replace(tg_chat_id=number // 200 % 20) for number, text in texts)
    bot.receive(rotating, play("fast", 5, 2, 30))
    assert {text.role for text in bot.dropped} == {"flooder"}


def test_flooding_room_is_served_and_gauge_grows_if_polling_never_catches_up() -> None:
    bot = Bot(capacity=1_000, round_trip_ms=100)
    bot.receive(flood(1_500, 10))
    assert bot.admitted["flooder"] > 2_000 + 25 * bot.now_s
    assert bot.max_behind_ms > 15_000
    assert bot.metrics.polling_behind_ms == 0


@pytest.mark.parametrize("round_trip_ms", [5, 100])
def test_room_flooded_by_one_script_is_served_if_polling_never_catches_up(
    round_trip_ms: int,
) -> None:
    bot = Bot(1_000, round_trip_ms)
    bot.receive(flood(10_000, 1, accounts=1))
    shedding_s = bot.now_s - 20 * (0.12 + round_trip_ms / 1_000)
    assert bot.admitted["flooder"] > 2_000 + 25 * shedding_s + len(bot.delays_s) % FULL_POLL


def test_backlog_that_shrinks_only_slowly_is_shed() -> None:
    bot = Bot(capacity=1_000, now_s=10)
    bot.receive(flood(450, 30))
    assert bot.count_dropped("flooder") > 3_000


def test_player_is_not_shed_for_a_burst_long_ago_or_two_guesses_in_one_second() -> None:
    bot = Bot(capacity=1_000, round_trip_ms=100)
    bot.receive([Text(0, "burst", _FLOODED_CHAT, 1)] * 1_000)
    later = (text._replace(sent_s=text.sent_s + 60) for text in flood(1_500, 5))
    guesses = [Text(64, "player", _FLOODED_CHAT, tg_user_id) for tg_user_id in (1, 2, 2)]
    bot.receive([Text(59, "player", _FLOODED_CHAT, 1)], later, guesses)
    assert {text.role for text in bot.dropped} == {"flooder"}


def test_gauge_restarts_after_a_pause_in_polling() -> None:
    bot = Bot(capacity=1_000)
    bot.receive([Text(0, "flooder", 0, 0)] * 1_000)
    assert bot.metrics.polling_behind_ms > 1_000
    bot.now_s += 60
    bot.receive([Text(0, "flooder", 0, 0)] * 100)
    assert bot.metrics.polling_behind_ms == 0


def pulse(accounts: int, period_s: int, *, is_in_step: bool) -> list[Text]:
    """Return the texts of accounts that average two per second, but send them in bursts."""
    texts = []
    for account in range(accounts):
        offset_s = 0 if is_in_step else period_s * account / accounts
        for started_s in range(0, 60, period_s):
            for number in range(2 * period_s):
                sent_s = started_s + offset_s + number / (2 * period_s)
                texts.append(Text(sent_s, "flooder", _FLOODED_CHAT, 1_000 + account))
    return sorted(texts)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("period_s", "is_in_step"), [(1, True), (10, False), (11, True), (30, False)]
)
def test_person_typing_every_second_outranks_senders_who_are_twice_as_fast(
    period_s: int, *, is_in_step: bool
) -> None:
    bot = Bot(capacity=300, round_trip_ms=150)  # it never catches up
    bot.receive(pulse(400, period_s, is_in_step=is_in_step), play("person", 5, 1, 60))
    assert bot.count_dropped("flooder") > 30_000
    assert bot.count_dropped("person") <= 6


@pytest.mark.slow
def test_first_text_after_a_silence_does_not_outrank_ordinary_players() -> None:
    bot = Bot(capacity=400)
    bot.receive(pulse(1_500, 12, is_in_step=False), play("fast", 5, 2, 60))
    assert bot.count_dropped("fast") == 0


@pytest.mark.slow
def test_crowd_at_a_normal_pace_loses_nothing_even_if_polling_never_catches_up() -> None:
    bot = Bot(capacity=1_000, round_trip_ms=100)
    bot.receive(flood(1_500, 30), flood(80, 30, accounts=400, role="crowd"))
    assert bot.count_dropped("crowd") == 0


@pytest.mark.slow
@pytest.mark.parametrize("accounts", [MAX_KEYS + 1, 10**6], ids=["evicted", "fresh"])
def test_unknown_accounts_get_no_free_texts_and_use_bounded_memory(accounts: int) -> None:
    bot = Bot(capacity=500)
    bot.receive(flood(1_500, 30, accounts=accounts), play("ordinary", 1, 5, 30))
    assert bot.find_max_delay_s(since_s=20) < 0.7
    assert bot.count_dropped("ordinary") == 0
    assert len(bot.shedder._sender_text_rates) == MAX_KEYS
