"""A bot that polls more slowly than a chat types sheds that chat's flood, and nothing else."""

from collections.abc import Sequence
from copy import deepcopy
from itertools import cycle, islice
from typing import Final

import pytest
from structlog.testing import capture_logs

from bot.telegram.client.api import Json, open_bot
from bot.telegram.client.boards import OUT_OF_SIGHT, RecentMessages
from bot.telegram.inbound.shedding import Shedder
from engine.game.model import ChatLocation
from engine.service.core.context import Services
from engine.service.core.metrics import Metrics, Rejection
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.room import Room, score_all
from testbed.waiting import wait_until
from tests.bot.running import RunBot, build_poller, make_settings
from tests.bot.telegram.inbound.entry import is_paused, read_counter
from tests.support.tasks import running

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


def create_crowd(telegram: FakeTelegram, count: int) -> list[User]:
    return [telegram.user("Player") for _ in range(count)]


def poll(shedder: Shedder, queue: list[Json], now_ms: int = 0) -> None:
    """Fetch a queue in polls of 100 updates."""
    for start in range(0, len(queue), 100):
        shedder.shed(queue[start : start + 100], now_ms)


def count_read(updates: Sequence[Json]) -> int:
    return sum("text" in update["message"] for update in updates)


async def queue_at_telegram(telegram: FakeTelegram, updates: Sequence[Json]) -> None:
    for update in updates:
        await telegram.updates.add("message", update["message"])


async def fetch_all(services: Services, telegram: FakeTelegram) -> None:
    async with open_bot(make_settings(telegram)) as bot:
        await bot.initialize()
        async with running(build_poller(services, bot).run):
            await wait_until(lambda: not telegram.updates, "the bot has fetched everything")


@pytest.fixture
def shedder() -> Shedder:
    return Shedder(Metrics())


@pytest.fixture
def flooded(shedder: Shedder, group: Chat, ben: User) -> Chat:
    """A group that has been shed since millisecond 0."""
    poll(shedder, type_texts(group, [ben], 2_100, date_s=SECOND - 1))
    return group


async def test_burst_of_2000_passes_whole(shedder: Shedder, group: Chat, ben: User) -> None:
    flood = type_texts(group, [ben], 3_000)
    poll(shedder, flood)
    assert count_read(flood[:2_000]) == 2_000
    assert count_read(flood[2_000:]) == 2


async def test_nothing_is_shed_while_the_bot_keeps_up(
    shedder: Shedder, group: Chat, ben: User
) -> None:
    for _ in range(3):
        flood = type_texts(group, [ben], 2_099)
        poll(shedder, flood)
        assert count_read(flood) == len(flood)


@pytest.mark.parametrize(("accounts", "read"), [(1, 2), (100, 200), (1_000, 300)])
async def test_shed_chat_gets_two_texts_a_second_per_sender_and_300_in_all(
    shedder: Shedder, flooded: Chat, accounts: int, read: int
) -> None:
    flooders = create_crowd(flooded.telegram, accounts)
    for second in range(2):
        flood = type_texts(flooded, flooders, 1_000, date_s=SECOND + second)
        poll(shedder, flood)
        assert count_read(flood) == read


async def test_persons_guess_is_read_while_100_accounts_flood(
    shedder: Shedder, group: Chat, ana: User
) -> None:
    flooders = create_crowd(group.telegram, 100)
    for second in range(12):
        flood = type_texts(group, flooders, 2_999, date_s=SECOND + second)
        guess = type_texts(group, [ana], 1, date_s=SECOND + second)
        poll(shedder, flood + guess, now_ms=second * 1_000)
        assert count_read(guess) == 1
        assert count_read(flood) < len(flood)


async def test_other_chats_lose_nothing(shedder: Shedder, flooded: Chat, ben: User) -> None:
    other = flooded.telegram.supergroup("Other", ben)
    texts = type_texts(other, [ben], 300)
    poll(shedder, texts + type_texts(flooded, [ben], 1_000))
    assert count_read(texts) == 300


@pytest.mark.parametrize("prefix", ["/g ", "/G@some_bot ", "/x ", "/guess ", "/", "/ ", "so "])
async def test_any_text_that_could_be_a_guess_is_shed(
    shedder: Shedder, flooded: Chat, ben: User, prefix: str
) -> None:
    flood = type_texts(flooded, [ben], 100, prefix + GUESS)
    poll(shedder, flood)
    assert count_read(flood) == 2


async def test_commands_presses_and_service_messages_are_never_shed(
    shedder: Shedder, flooded: Chat, ben: User
) -> None:
    board = flooded.create_message(flooded.telegram.bot, "A board")
    updates = type_texts(flooded, [ben], 3, "/top") + type_texts(flooded, [ben], 3, "/pause 5")
    for _ in range(3):
        updates.append((await flooded.press(ben, board, data="any")).update)
        updates.append((await flooded.send_service(ben, {"new_chat_title": "Room"})).update)
    sent = deepcopy(updates)
    poll(shedder, updates)
    assert updates == sent


async def test_shedding_ends_after_five_seconds_if_the_bot_keeps_up(
    shedder: Shedder, flooded: Chat, ben: User
) -> None:
    for now_ms, read in [(4_999, 2), (5_000, 99), *[(5_001, 99)] * 30]:
        texts = type_texts(flooded, [ben], 99)
        poll(shedder, texts, now_ms)
        assert count_read(texts) == read


@pytest.mark.parametrize(("now_ms", "read"), [(5_000, 302), (7_000, 2_002)])
async def test_chat_that_floods_again_at_once_gets_no_second_burst(
    shedder: Shedder, flooded: Chat, ben: User, now_ms: int, read: int
) -> None:
    shedder.shed([], now_ms)
    flood = type_texts(flooded, [ben], 3_000)
    poll(shedder, flood, now_ms)
    assert count_read(flood) == read


async def test_redelivered_updates_count_once(group: Chat, ben: User) -> None:
    """An outage repeats each poll: within the burst, and while the chat is shed."""
    metrics = Metrics()
    shedder = Shedder(metrics)
    flood = type_texts(group, [ben], 2_200)
    for start in range(0, len(flood), 100):
        for _ in range(5):
            shedder.shed(deepcopy(flood[start : start + 100]), 0)
        shedder.shed(flood[start : start + 100], 0)
    assert count_read(flood) == 2_002
    assert metrics.new_rejections == {Rejection.SHED_TEXTS: 198}


async def test_log_names_a_group_once_a_minute_and_no_private_chat(
    shedder: Shedder, group: Chat, ben: User
) -> None:
    with capture_logs() as logs:
        for now_ms in (0, 10_000):
            poll(shedder, type_texts(group, [ben], 3_000), now_ms)
            poll(shedder, type_texts(group.telegram.private(ben), [ben], 3_000), now_ms)
    assert [(log["event"], log["chat_ref"]) for log in logs] == [
        ("texts_shed", str(group.id)),
        ("texts_shed", "private"),
    ]


async def test_guesses_that_200_people_typed_during_a_downtime_all_count(
    services: Services, telegram: FakeTelegram, playing: Room, group: Chat
) -> None:
    people = create_crowd(telegram, 200)
    wrong = await playing.wrong()
    for turn in range(25):
        guesses = type_texts(group, people, 200, wrong, date_s=SECOND + 5 * turn)
        await queue_at_telegram(telegram, guesses)
    await fetch_all(services, telegram)
    assert await score_all(services) == 5_000


async def test_shed_texts_are_counted_and_push_the_board_up(
    services: Services, telegram: FakeTelegram, group: Chat, ben: User
) -> None:
    recent_messages = RecentMessages(services.redis)
    location = ChatLocation(group.id)
    await recent_messages.record(location, [], has_round=True)
    flood = type_texts(group, [ben], 2_150, "hello")
    await queue_at_telegram(telegram, flood)
    await fetch_all(services, telegram)
    assert read_counter(services, "rejections", bound="shed_texts") == 148
    latest_ids = [update["message"]["message_id"] for update in flood[-OUT_OF_SIGHT:]]

    async def is_recorded() -> bool:
        return await recent_messages.record(location, []) == latest_ids

    await wait_until(is_recorded, "the shed messages are below the board")


async def test_admin_pauses_a_chat_whose_people_are_all_shed(
    telegram: FakeTelegram, run_bot: RunBot, playing: Room, group: Chat
) -> None:
    flooders = [group.owner, *create_crowd(telegram, 999)]
    await queue_at_telegram(telegram, type_texts(group, flooders, 3_000, "hello"))
    await queue_at_telegram(telegram, type_texts(group, [group.owner], 1, "/pause"))
    async with run_bot():
        await wait_until(lambda: is_paused(playing), "the room is paused")
