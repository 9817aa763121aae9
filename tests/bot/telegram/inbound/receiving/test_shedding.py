"""Load shedding: when polling falls behind, only the excess updates of a flood are dropped."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from itertools import batched, cycle, islice
from typing import Final

import pytest

from bot.runtime.queues import UPDATE_QUEUE
from bot.telegram.buttons import callback_data
from bot.telegram.client.api import Json, open_bot
from bot.telegram.inbound.receiving.shedding import Shedder
from engine.game.operations import RoomFilter
from engine.service.core.context import Services
from engine.service.core.telemetry.metrics import ExceededLimit, Metrics
from engine.service.operators.overview import read_overview
from engine.service.operators.status import RoomState
from testbed.fake_telegram import Chat, FakeTelegram, Fault, User
from testbed.room import Room, score_all
from testbed.waiting import wait_until
from tests.bot.running import RunBot, build_poller, make_settings
from tests.bot.telegram.inbound.entry import (
    build_press,
    handle_all,
    is_paused,
    open_inbox,
    read_counter,
)
from tests.support.bugs import capture_logs
from tests.support.tasks import running

pytestmark = pytest.mark.slow_variants

GUESS: Final = "🍎🍌🍇🍓"
SECOND: Final = 1_800_000_000


def type_texts(
    chat: Chat, senders: Sequence[User], count: int, text: str = GUESS, *, date_s: int = SECOND
) -> list[Json]:
    """Return the raw updates of senders who take turns, all within one second."""
    updates = []
    for sender in islice(cycle(senders), count):
        message = chat.create_message(sender, text).to_dict() | {"date": date_s}
        updates.append({"update_id": chat.telegram.updates.next_id, "message": message})
        chat.telegram.updates.next_id += 1
    return updates


def tap(chat: Chat, senders: Sequence[User], count: int, data: str = "any") -> list[Json]:
    """Return the raw presses of senders who take turns."""
    board = chat.create_message(chat.telegram.bot, "A board").to_dict()
    updates = []
    for sender in islice(cycle(senders), count):
        update_id = chat.telegram.updates.next_id
        press = {"id": str(update_id), "from": sender.to_dict(), "message": board, "data": data}
        updates.append({"update_id": update_id, "callback_query": press})
        chat.telegram.updates.next_id += 1
    return updates


def create_crowd(telegram: FakeTelegram, count: int) -> list[User]:
    return [telegram.user("Player") for _ in range(count)]


def poll(shedder: Shedder, queue: list[Json], now_ms: int = 0) -> None:
    """Fetch a queue in polls of 100 updates, and mark those that are admitted."""
    for start in range(0, len(queue), 100):
        for update in shedder.shed(queue[start : start + 100], now_ms):
            update["is_read"] = True


def count_read(updates: Sequence[Json]) -> int:
    return sum("is_read" in update for update in updates)


async def queue_at_telegram(telegram: FakeTelegram, updates: Sequence[Json]) -> None:
    """Add the updates concurrently. Added one by one, a running bot could keep up with them."""
    async with asyncio.TaskGroup() as tasks:
        for update in updates:
            _, kind = update
            tasks.create_task(telegram.updates.add(kind, update[kind]))


async def fetch_all(services: Services, telegram: FakeTelegram) -> None:
    async with open_bot(make_settings(telegram)) as bot:
        await bot.initialize()
        async with running(build_poller(services, bot).run):
            await wait_until(lambda: not telegram.updates, "the bot has fetched everything")


Send = Callable[[Chat, Sequence[User], int], list[Json]]
on_each_kind: Final = pytest.mark.parametrize(
    "send",
    [type_texts, partial(type_texts, text="/top"), tap],
    ids=["texts", "commands", "presses"],
)


@pytest.fixture
def shedder() -> Shedder:
    return Shedder(Metrics())


@pytest.fixture
def flooded(shedder: Shedder, group: Chat) -> Chat:
    """A group that has triggered load shedding at time 0 and used up its burst allowances."""
    script = group.telegram.user("Script")
    poll(shedder, tap(group, [script], 100) + type_texts(group, [script], 2_000))
    return group


@on_each_kind
async def test_shedding_starts_only_after_burst_of_2000_updates(
    shedder: Shedder, group: Chat, ben: User, send: Send
) -> None:
    flood = send(group, [ben], 3_000)
    poll(shedder, flood)
    assert count_read(flood[:2_000]) == 2_000
    assert count_read(flood[2_000:]) == 0


@on_each_kind
async def test_nothing_is_shed_while_the_bot_keeps_up(
    shedder: Shedder, group: Chat, ben: User, send: Send
) -> None:
    for _ in range(2):
        flood = send(group, [ben], 2_099)
        poll(shedder, flood)
        assert count_read(flood) == len(flood)


@on_each_kind
@pytest.mark.parametrize(
    ("pending", "is_shed"),
    [
        ([9_000, 8_500, 8_000, 7_500, 7_000, 6_500], False),
        ([9_000, 8_750, 8_500, 8_250, 8_000, 7_750], False),
        ([9_000, 8_800, 8_600, 8_400, 8_200, 8_000], True),
        ([200, 250, 200, 299, 250, 200], False),
        ([200, 300, 400, 500, 600, 700], True),
        ([9_000], True),
        ([], True),
    ],
    ids=["shrinks", "by half", "slowly", "short", "grows", "no more responses", "no response"],
)
async def test_full_polls_start_shedding_unless_the_backlog_is_short_or_shrinks_fast(
    shedder: Shedder, group: Chat, ben: User, send: Send, pending: list[int], *, is_shed: bool
) -> None:
    flood = send(group, [ben], 3_000)
    for number, polls in enumerate(batched(flood, 500, strict=True)):
        poll(shedder, list(polls))
        if number < len(pending):
            shedder.detector.record_backlog(pending[number])
    assert (count_read(flood) < len(flood)) == is_shed


async def test_chat_is_flagged_as_flooding_only_while_shedding_with_full_polls(
    group: Chat, ben: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bot.telegram.inbound.receiving.shedding._FLOODING_S", 600)
    shedder = Shedder(Metrics())
    crowded = group.telegram.supergroup("Crowd", ben)
    poll(shedder, tap(group, [ben], 2_000))
    assert not shedder.is_flooding(group.id)
    poll(shedder, tap(group, [ben], 100) + tap(crowded, create_crowd(group.telegram, 100), 700))
    assert shedder.is_flooding(group.id)
    assert not shedder.is_flooding(crowded.id)
    poll(shedder, tap(group, [ben], 99))
    assert not shedder.is_flooding(group.id)


@pytest.mark.slow
async def test_flooding_chat_is_throttled_without_delaying_its_admin_or_other_chats(
    run_bot: RunBot, playing: Room, group: Chat, ben: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    telegram = group.telegram
    monkeypatch.setattr("bot.telegram.inbound.handling.worker._HOLD_PER_UPDATE_MS", 600_000)
    monkeypatch.setattr("bot.telegram.inbound.handling.worker._MAX_HOLD_MS", 600_000)
    services = playing.services
    flooders = create_crowd(telegram, 10)

    async def flood_until_held() -> bool:
        await queue_at_telegram(telegram, tap(group, flooders, 3_000 - len(telegram.updates)))
        return bool(await services.redis.exists(f"emq:{{{UPDATE_QUEUE}}}:held"))

    async with run_bot():
        await wait_until(flood_until_held, "the chat is held")
        other = telegram.private(ben)
        await other.send(ben, "/newgame")
        await other.wait_for("Round 1")
        overview = await read_overview(services, RoomFilter(str(group.id)), limit=1)
        (status,) = overview.rooms
        assert status.updates.waiting
        assert status.state is RoomState.WAITING
        await group.send(group.owner, "/pause")
        await group.wait_for("paused the game")


async def test_chat_is_no_longer_throttled_after_this_process_stops_polling(
    shedder: Shedder, flooded: Chat
) -> None:
    await wait_until(lambda: not shedder.is_flooding(flooded.id), "the flag has expired")


async def test_chat_that_keeps_flooding_is_still_served(
    services: Services, telegram: FakeTelegram, group: Chat, ben: User
) -> None:
    async with open_inbox(services, telegram) as inbox:
        inbox.worker._is_flooding = lambda _: True
        await inbox.store([await build_press(group, ben, "any") for _ in range(40)])
        await handle_all(services, inbox)
    assert read_counter(services, "updates", outcome="accepted") == 40


@pytest.mark.parametrize("pulse_every_s", [1, 4, 11])
@pytest.mark.slow
async def test_legitimate_user_can_play_while_100_accounts_flood(
    shedder: Shedder, group: Chat, ana: User, pulse_every_s: int
) -> None:
    flooders = create_crowd(group.telegram, 100)
    for second in range(23):
        flood = []
        if second % pulse_every_s == 0:
            flood = tap(group, flooders, 2_100)
            flood += type_texts(group, flooders, 3_000, date_s=SECOND + second)
        honest = type_texts(group, [ana], 1, date_s=SECOND + second)
        if second % 5 == 0:
            honest += tap(group, [ana], 7)
        poll(shedder, flood + honest, now_ms=second * 1_000)
        assert count_read(honest) == len(honest)
        assert count_read(flood) <= 3_200  # the bursts of the senders and of light traffic


async def test_button_guesses_from_1000_legitimate_players_are_not_shed(
    shedder: Shedder, flooded: Chat
) -> None:
    presses_per_guess = 9  # six emoji, a wrong one, its removal, and *Guess*
    presses = tap(flooded, create_crowd(flooded.telegram, 1_000), 2_000 * presses_per_guess)
    poll(shedder, presses)
    assert count_read(presses) == len(presses)


async def test_daily_puzzle_presses_sent_during_downtime_are_not_shed(
    shedder: Shedder, telegram: FakeTelegram
) -> None:
    presses = []
    for player in create_crowd(telegram, 300):
        presses += tap(telegram.private(player), [player], 42)
    poll(shedder, presses)
    assert count_read(presses) == len(presses)


@on_each_kind
async def test_burst_from_reconnecting_client_is_not_shed_in_a_quiet_chat(
    shedder: Shedder, flooded: Chat, ben: User, send: Send
) -> None:
    saved_up = send(flooded.telegram.supergroup("Other", ben), [ben], 100)
    poll(shedder, send(flooded, [ben], 1_000) + saved_up)
    assert count_read(saved_up) == 100


async def test_shedding_always_allows_ten_presses_per_second_per_chat(
    shedder: Shedder, flooded: Chat, ben: User
) -> None:
    poll(shedder, tap(flooded, [ben], 100))
    presses = tap(flooded, [ben], 100)
    poll(shedder, presses, now_ms=1_000)
    assert count_read(presses) == 10


@pytest.mark.parametrize("send", [partial(type_texts, text="/top"), tap])
async def test_limits_for_commands_and_presses_are_tracked_per_chat(
    shedder: Shedder, flooded: Chat, ben: User, send: Send
) -> None:
    elsewhere = send(flooded.telegram.private(ben), [ben], 100)
    here = send(flooded, [ben], 2)
    poll(shedder, elsewhere + here)
    assert count_read(here) == 2


async def test_guess_sent_before_the_flood_is_not_shed(
    shedder: Shedder, flooded: Chat, ana: User
) -> None:
    guess = type_texts(flooded, [ana], 1, date_s=SECOND - 1)
    poll(shedder, guess)
    assert count_read(guess) == 1


async def test_each_channel_counts_as_a_separate_sender(
    shedder: Shedder, flooded: Chat, ben: User
) -> None:
    texts = type_texts(flooded, [ben], 50)
    for number, update in enumerate(texts):
        update["message"]["sender_chat"] = {"id": -number}
    poll(shedder, texts)
    assert count_read(texts) == 50


@pytest.mark.parametrize("prefix", ["/g ", "/G@some_bot ", "/x ", "/guess ", "/", "/ ", "so "])
async def test_shedding_applies_to_any_text_that_could_be_a_guess(
    shedder: Shedder, flooded: Chat, ben: User, prefix: str
) -> None:
    flood = type_texts(flooded, [ben], 100, prefix + GUESS)
    poll(shedder, flood)
    assert count_read(flood) < 20  # a command would get its burst of 20


async def test_service_messages_and_membership_changes_are_never_shed(
    shedder: Shedder, flooded: Chat, ben: User
) -> None:
    for _ in range(40):
        await flooded.send_service(ben, {"new_chat_title": "Room"})
        await flooded.set_status(flooded.telegram.bot, "administrator")
    updates = await flooded.telegram.updates.poll(0, 100, 0)
    assert shedder.shed(updates, now_ms=0) == updates


@on_each_kind
async def test_poll_that_is_not_full_keeps_its_excess_texts_but_not_presses_or_commands(
    shedder: Shedder, flooded: Chat, ben: User, send: Send
) -> None:
    poll(shedder, send(flooded, [ben], 300))
    flood = send(flooded, [ben], 99)
    poll(shedder, flood)
    assert count_read(flood) == (99 if send is type_texts else 0)


@pytest.mark.parametrize(("full_polls", "ends_ms"), [(1, 8_000), (2, 9_000)])
async def test_overload_ends_eight_seconds_after_the_last_two_consecutive_full_polls(
    shedder: Shedder, flooded: Chat, ben: User, full_polls: int, ends_ms: int
) -> None:
    shedder.shed([], 1_000)
    poll(shedder, tap(flooded, [ben], full_polls * 100 + 1), now_ms=1_000)
    early = tap(flooded, [ben], 99)
    poll(shedder, early, ends_ms - 1)
    assert count_read(early) < 99
    late = tap(flooded, [ben], 99)
    poll(shedder, late, ends_ms)
    assert count_read(late) == 99


@pytest.mark.parametrize(("resumes_ms", "read"), [(7_000, 70), (8_000, 2_000)])
async def test_burst_allowance_is_not_reset_if_flood_resumes_immediately(
    shedder: Shedder, flooded: Chat, ben: User, resumes_ms: int, read: int
) -> None:
    shedder.shed([], resumes_ms)
    flood = tap(flooded, [ben], 3_000)
    for number in range(30):
        poll(shedder, flood[number * 100 : number * 100 + 100], resumes_ms + number * 100)
    assert count_read(flood[:read]) == read
    assert count_read(flood[read : read + 100]) < 10


@pytest.mark.parametrize(
    ("send", "rejection"),
    [(type_texts, ExceededLimit.SHED_TEXTS), (tap, ExceededLimit.SHED_PRESSES)],
)
async def test_redelivered_updates_count_once(
    group: Chat, ben: User, send: Send, rejection: ExceededLimit
) -> None:
    """An outage causes polls to be repeated, both before and after shedding starts."""
    metrics = Metrics()
    shedder = Shedder(metrics)
    flood = send(group, [ben], 2_200)
    for start in range(0, len(flood), 100):
        for _ in range(5):
            poll(shedder, flood[start : start + 100])
    assert count_read(flood) == 2_000
    assert metrics.new_rejections == {rejection: 200}


async def test_flood_is_logged_once_per_minute_without_private_chat_ids(
    shedder: Shedder, group: Chat, ben: User
) -> None:
    chats = [group, group.telegram.private(ben)]
    flood = []
    for chat in chats * 60:
        flood += type_texts(chat, [ben], 25) + tap(chat, [ben], 25)
    with capture_logs() as logs:
        poll(shedder, flood)
    assert [(log["event"], log["tg_chat_id"]) for log in logs] == [
        ("texts_shed", str(group.id)),
        ("presses_shed", str(group.id)),
        ("texts_shed", "private"),
        ("presses_shed", "private"),
    ]


@pytest.mark.slow
async def test_guesses_typed_by_200_players_during_downtime_all_count(
    services: Services, telegram: FakeTelegram, playing: Room, group: Chat
) -> None:
    people = create_crowd(telegram, 200)
    wrong = await playing.wrong()
    for turn in range(25):
        guesses = type_texts(group, people, 200, wrong, date_s=SECOND + 5 * turn)
        await queue_at_telegram(telegram, guesses)
    await fetch_all(services, telegram)
    assert await score_all(services) == 5_000


async def test_shed_messages_are_counted_and_acknowledged(
    services: Services,
    telegram: FakeTelegram,
    group: Chat,
    ben: User,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    await queue_at_telegram(telegram, type_texts(group, [ben], 1_300, "hello", date_s=1))
    monkeypatch.setattr("bot.telegram.inbound.receiving.overload._BURST", 300)
    await fetch_all(services, telegram)
    shed = read_counter(services, "rejections", bound="shed_texts")
    assert 0 < shed <= 1_000


@on_each_kind
@pytest.mark.slow
async def test_commands_and_command_buttons_get_through_a_flood_of_any_size(
    shedder: Shedder, flooded: Chat, ana: User, send: Send
) -> None:
    flood = send(flooded, create_crowd(flooded.telegram, 500), 11_000)
    honest = tap(flooded, [ana], 2)
    for command in ("/pause 5", "@codemojex_bot /pause", "/resume", "/deleteme"):
        honest += type_texts(flooded, [ana], 1, command)
    poll(shedder, flood + honest)
    assert count_read(flood) < len(flood)
    assert count_read(honest) == len(honest)


async def test_admin_can_pause_and_resume_during_load_shedding(
    telegram: FakeTelegram, run_bot: RunBot, playing: Room, group: Chat, ben: User
) -> None:
    flooders = [group.owner, *create_crowd(telegram, 999)]
    room_id = (await playing.round()).room_id
    resume = callback_data.encode(callback_data.RunCommand(room_id, callback_data.RESUME))
    updates = type_texts(group, flooders, 3_000, "hello") + tap(group, [ben], 500)
    updates += type_texts(group, [group.owner], 1, "/pause") + tap(group, [group.owner], 1, resume)
    await queue_at_telegram(telegram, updates)
    async with run_bot():
        await group.wait_for("resumed the game")
    assert not await is_paused(playing)


def test_shedding_works_with_reduced_poll_size(group: Chat, ana: User) -> None:
    shedder = Shedder(Metrics())
    flood = type_texts(group, [ana], 2_100)
    read = []
    for start in range(0, len(flood), 10):
        read += shedder.shed(flood[start : start + 10], now_ms=0, limit=10)
    assert len(read) == 2_000


@pytest.mark.parametrize(("earlier_count", "wins"), [(2, True), (20, False)])
async def test_code_is_spared_unless_its_sender_is_faster_than_a_person(
    services: Services, playing: Room, group: Chat, ben: User, *, earlier_count: int, wins: bool
) -> None:
    telegram = group.telegram
    telegram.updates.on_poll = lambda *_: telegram.faults.append(
        Fault("getWebhookInfo", status=500)
    )
    now_s = services.clock.calendar_ms() // 1_000
    type_wrong = partial(type_texts, group, text=await playing.wrong(), date_s=now_s)
    # The first 2,000 updates are never shed, and guesses would take longer to handle than talk.
    updates = type_texts(group, create_crowd(telegram, 2_000), 2_000, "hello", date_s=now_s)
    updates += type_wrong(create_crowd(telegram, 1_500), 1_500) + type_wrong([ben], earlier_count)
    updates += type_texts(group, [ben], 1, f"Is it {await playing.secret()}?", date_s=now_s)
    await queue_at_telegram(telegram, updates + type_wrong(create_crowd(telegram, 100), 100))
    await fetch_all(services, telegram)
    await score_all(services)
    assert read_counter(services, "rejections", bound="shed_texts") > 1_000
    assert await playing.is_over() == wins
