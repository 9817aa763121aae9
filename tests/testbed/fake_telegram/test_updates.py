"""How updates reach the bot: by polling, or as posts to its webhook."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator

import httpx
import pytest
from telegram import Bot, Update
from telegram.error import Conflict

from testbed.fake_telegram import Chat, FakeTelegram, User, chats
from testbed.fake_telegram.errors import ApiError
from testbed.fake_telegram.http_messages import read_http
from testbed.waiting import wait_until
from tests.testbed.fake_telegram.client import connect


def texts(updates: tuple[Update, ...]) -> list[str | None]:
    return [update.message.text for update in updates if update.message is not None]


async def test_offset_acknowledges_earlier_updates(
    telegram: FakeTelegram, bot: Bot, room: Chat, ana: User
) -> None:
    for number in range(120):
        await room.send(ana, str(number))
    updates = await bot.get_updates()
    assert texts(updates) == [str(number) for number in range(100)]
    assert texts(await bot.get_updates(updates[-1].update_id, limit=2)) == ["99", "100"]
    assert texts(await bot.get_updates(-1)) == ["119"]
    assert len(telegram.updates) == 1


async def test_poll_is_cut_at_4_mib(telegram: FakeTelegram, room: Chat, ana: User) -> None:
    for _ in range(5):
        await room.send(ana, "a" * 2**20)
    updates = await telegram.updates.poll(0, limit=100, timeout_ms=0)
    assert len(updates) == 3


async def test_second_poll_interrupts_a_long_poll(
    telegram: FakeTelegram, bot: Bot, room: Chat, ana: User
) -> None:
    older = asyncio.create_task(bot.get_updates(timeout=20))
    await wait_until(lambda: bool(telegram.updates._waiting_poll), "the older poll waits")
    async with connect(telegram.url, telegram.token) as second_process:
        newer = asyncio.create_task(second_process.get_updates(timeout=20))
        with pytest.raises(Conflict, match="terminated by other getUpdates"):
            await older
        await room.send(ana, "at last")
        assert texts(await newer) == ["at last"]


async def test_poll_that_repeats_its_offset_waits_longer_and_gets_one_update(
    telegram: FakeTelegram, bot: Bot, room: Chat, ana: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testbed.fake_telegram.updates._QUICK_REPEAT_S", 600)
    telegram.updates.throttle_s = 600
    await bot.get_updates(offset=0)
    repeated = asyncio.create_task(bot.get_updates())
    await wait_until(lambda: telegram.updates.is_polled, "the short poll waits")
    for text in "ab":
        await room.send(ana, text)
    assert texts(await repeated) == texts(await bot.get_updates()) == ["a"]
    assert texts(await bot.get_updates(offset=1)) == ["a", "b"]


async def test_second_conflict_is_held_back(telegram: FakeTelegram) -> None:
    telegram.updates.throttle_s = 600
    for error in (ApiError, TimeoutError):
        with pytest.raises(error):
            async with asyncio.timeout(0):
                await telegram.updates.raise_conflict("another poll")


async def test_full_queue_discards_new_updates(
    bot: Bot, room: Chat, ana: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testbed.fake_telegram.updates._MAX_PENDING", 2)
    for text in "abc":
        await room.send(ana, text)
    assert texts(await bot.get_updates()) == ["a", "b"]


@pytest.mark.parametrize(("age_s", "count"), [(100, 2), (150, 1), (86_000, 1), (86_400, 0)])
async def test_press_expires_after_150_seconds_and_message_after_a_day(
    telegram: FakeTelegram, bot: Bot, room: Chat, ana: User, *, age_s: int, count: int
) -> None:
    await room.press(ana, await room.send(ana, "old"), data="x")
    chats.clock_shift_ms += age_s * 1_000
    updates = await bot.get_updates()
    assert [bool(update.message) for update in updates] == [True, False][:count]
    assert len(telegram.updates) == count


async def test_only_allowed_updates_are_delivered(
    bot: Bot, room: Chat, ana: User, ben: User
) -> None:
    await room.set_status(ben, "administrator")
    assert await bot.get_updates(allowed_updates=["chat_member", "edited_message"]) == ()
    await room.set_status(ben, "member")
    await room.edit(await room.send(ana, "old"), "new")
    member, edited = await bot.get_updates(offset=1)
    assert member.chat_member is not None
    assert edited.edited_message is not None


class Receiver:
    """A stub webhook that responds once ``open`` is set, using up ``refusals`` first."""

    def __init__(self) -> None:
        self.posts: list[tuple[str | None, str]] = []
        self.refusals: list[int] = []
        self.open = asyncio.Event()
        self.in_flight: Counter[str] = Counter()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while True:
                _, headers, body = await read_http(reader)
                update = Update.de_json(httpx.Response(200, content=body).json())
                line = update.message.chat.title or "" if update.message else "press"
                self.posts.append((headers.get("x-telegram-bot-api-secret-token"), line))
                self.in_flight[line] += 1
                await self.open.wait()
                self.in_flight[line] -= 1
                status = self.refusals.pop(0) if self.refusals else 200
                writer.write(f"HTTP/1.1 {status} -\r\nContent-Length: 2\r\n\r\n{{}}".encode())
        except EOFError:
            writer.close()


@pytest.fixture
async def receiver(bot: Bot) -> AsyncIterator[Receiver]:
    receiver = Receiver()
    server = await asyncio.start_server(receiver.serve, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    address = f"http://127.0.0.1:{port}/hook"
    await bot.set_webhook(address, secret_token="s-1")  # noqa: S106 - fake secret
    yield receiver
    receiver.open.set()
    await bot.delete_webhook()
    server.close()


async def test_each_chat_has_one_message_in_flight_without_blocking_presses(
    telegram: FakeTelegram, receiver: Receiver, room: Chat, ana: User
) -> None:
    other = telegram.supergroup("Other", ana)
    message = await room.send(ana, "1")
    for chat in (room, other, other):
        await chat.send(ana, "2")
    await room.press(ana, message, data="x")
    await wait_until(
        lambda: receiver.in_flight == {"Room": 1, "Other": 1, "press": 1}, "three lines are posted"
    )
    receiver.open.set()
    await telegram.updates.wait_until_acknowledged()
    assert Counter(receiver.posts) == {("s-1", "Room"): 2, ("s-1", "Other"): 2, ("s-1", "press"): 1}


async def test_expired_press_is_neither_retried_nor_posted(
    telegram: FakeTelegram, receiver: Receiver, room: Chat, ana: User
) -> None:
    receiver.refusals = [503, 503]
    message = await room.send(ana, "1")
    for _ in range(3):
        await room.press(ana, message, data="old")
    await wait_until(lambda: len(receiver.posts) == 2, "both lines are posted")
    chats.clock_shift_ms += 150_000
    await room.press(ana, message, data="new")
    receiver.open.set()
    await telegram.updates.wait_until_acknowledged()
    assert Counter(receiver.posts) == {("s-1", "Room"): 2, ("s-1", "press"): 2}


async def test_simulated_latency_is_split_between_request_and_response(
    telegram: FakeTelegram, bot: Bot
) -> None:
    telegram.round_trip_ms = 200
    times_s = [time.monotonic()]
    telegram.on_call = lambda _: times_s.append(time.monotonic())
    await bot.get_updates()
    times_s.append(time.monotonic())
    sent_s, handled_s, answered_s = times_s
    assert handled_s - sent_s > 0.09
    assert answered_s - handled_s > 0.09


async def test_each_webhook_request_for_a_chat_takes_one_round_trip(
    telegram: FakeTelegram, receiver: Receiver, room: Chat, ana: User
) -> None:
    telegram.round_trip_ms = 100
    receiver.open.set()
    started_s = time.monotonic()
    await room.send(ana, "1")
    await room.send(ana, "2")
    await telegram.updates.wait_until_acknowledged()
    assert time.monotonic() - started_s > 0.19


async def test_failed_webhook_requests_are_retried_in_order(
    telegram: FakeTelegram, bot: Bot, receiver: Receiver, room: Chat, ana: User
) -> None:
    receiver.refusals = [503, 302, 500]
    receiver.open.set()
    message = await room.send(ana, "1")
    await telegram.updates.wait_until_acknowledged()
    assert len(receiver.posts) == 4
    assert (
        await bot.get_webhook_info()
    ).last_error_message == "Wrong response from the webhook: 500"
    assert await telegram.post_again(message, copies=3) == [200, 200, 200]
    with pytest.raises(Conflict, match="while webhook is active"):
        await bot.get_updates()


async def test_webhook_request_is_retried_after_a_timeout(
    telegram: FakeTelegram, bot: Bot, receiver: Receiver, room: Chat, ana: User
) -> None:
    telegram.webhook_timeout_ms = 100
    await bot.set_webhook((await bot.get_webhook_info()).url)
    await room.send(ana, "1")
    await wait_until(lambda: len(receiver.posts) >= 2, "it came again")
