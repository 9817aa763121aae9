"""A running bot fetches all that Telegram has kept during a downtime, and takes it for no flood."""

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import cycle, permutations

import pytest
from sqlalchemy import select

from engine.game.days import HOUR_MS
from engine.game.model import Round
from engine.service.core.context import Services
from engine.service.workers.timers import build_watermark
from engine.store import rounds
from engine.store.tables import guesses
from testbed.fake_telegram import Chat, FakeTelegram, Fault, User
from testbed.room import Room
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address
from tests.bot.telegram.inbound.entry import build_press, is_paused
from tests.support.bugs import capture_logs
from tests.support.services import count_rows

pytestmark = pytest.mark.slow
in_both_modes = pytest.mark.parametrize("update_mode", ["polling", "webhook"])
_TIMEOUT_MS = 400_000


@pytest.fixture(autouse=True)
def _unlimited(telegram: FakeTelegram) -> None:
    telegram.limits.is_unlimited = True


async def open_round(services: Services, chat: Chat) -> Round:
    room = Room(services, chat.id)
    await room.post("/newgame normal 60")
    return await room.round()


def draw_wrong_guesses(round_: Round, count: int) -> list[tuple[str, ...]]:
    rows = [row for row in permutations(round_.keyboard[:9], 5) if row != round_.secret]
    return random.choices(rows, k=count)


def spell(round_: Round, emoji_ids: Sequence[str]) -> str:
    return "".join(round_.theme.emoji_of(emoji_ids))


def list_buttons(round_: Round, emoji_ids: Sequence[str]) -> list[str]:
    digits = round_.id.removeprefix("GAM")
    return [*(f"t{digits}:{round_.keyboard.index(each)}" for each in emoji_ids), f"g{digits}"]


def backdate(telegram: FakeTelegram, oldest_s: int, newest_s: int) -> None:
    """Spread the dates of the pending updates evenly over a time in the past."""
    pending = list(telegram.updates._updates.values())
    for number, update in enumerate(pending):
        age_s = oldest_s - (oldest_s - newest_s) * number // len(pending)
        for kind in update.keys() & {"message", "chat_member"}:
            update[kind]["date"] -= age_s


async def expire(services: Services, round_: Round, ago_s: int) -> None:
    await build_watermark(services).start()
    deadline_ms = services.clock.now_ms() - ago_s * 1_000
    async with services.database.transaction() as sql:
        await rounds.update(
            sql, round_.id, opened_ms=deadline_ms - 3_600_000, deadline_ms=deadline_ms
        )


async def wait_for_guesses(services: Services, telegram: FakeTelegram, count: int) -> None:
    async def are_scored() -> bool:
        return not telegram.updates and await count_rows(services, guesses) >= count

    await wait_until(lambda: not telegram.updates, "all is fetched", _TIMEOUT_MS, poll_ms=100)
    await wait_until(are_scored, "all guesses are scored", _TIMEOUT_MS, poll_ms=200)


async def read_scored(services: Services) -> Counter[tuple[str, ...]]:
    async with services.database.reading() as sql:
        rows = await sql.execute(select(guesses.c.emoji_ids))
    return Counter(tuple(row.split()) for row in rows.scalars())


@in_both_modes
async def test_guesses_that_17_people_have_tapped_are_scored_as_entered(
    services: Services, group: Chat, run_bot: RunBot, update_mode: str
) -> None:
    telegram = group.telegram
    round_ = await open_round(services, group)
    people = [telegram.user("Player") for _ in range(17)]
    entered: Counter[tuple[str, ...]] = Counter()
    for _ in range(25):
        rows = draw_wrong_guesses(round_, len(people))
        entered.update(rows)
        for buttons in zip(*(list_buttons(round_, row) for row in rows), strict=True):
            for user, data in zip(people, buttons, strict=True):
                await build_press(group, user, data)
    async with run_bot(**choose_public_address(update_mode)):
        await wait_for_guesses(services, telegram, 425)
    assert await read_scored(services) == entered


@in_both_modes
@pytest.mark.parametrize("people", [20, 400])
async def test_guesses_that_were_typed_at_400_per_second_all_count(
    services: Services, group: Chat, run_bot: RunBot, update_mode: str, people: int
) -> None:
    telegram = group.telegram
    round_ = await open_round(services, group)
    users = cycle([telegram.user("Player") for _ in range(people)])
    entered = draw_wrong_guesses(round_, 4_000)
    for row in entered:
        await group.send(next(users), spell(round_, row))
    backdate(telegram, 13, 3)
    async with run_bot(**choose_public_address(update_mode)):
        await wait_for_guesses(services, telegram, 4_000)
    assert await read_scored(services) == Counter(entered)


@in_both_modes
async def test_code_behind_6000_messages_wins_even_if_fetching_them_takes_long(
    services: Services,
    group: Chat,
    ana: User,
    run_bot: RunBot,
    *,
    update_mode: str,
) -> None:
    telegram = group.telegram
    if update_mode == "polling":
        telegram.round_trip_ms = 150
    round_ = await open_round(services, group)
    others = cycle([telegram.supergroup("Other", telegram.user("Talker")) for _ in range(30)])
    for chat in [next(others) for _ in range(6_000)]:
        await chat.send(chat.owner, "Hello")
    await group.send(ana, spell(round_, round_.secret))
    backdate(telegram, 7_300, 7_260)
    await expire(services, round_, ago_s=7_200)
    async with run_bot(**choose_public_address(update_mode)):
        ending = await group.wait_for("cracked it", timeout_ms=_TIMEOUT_MS)
    assert "Ana" in ending.text
    assert "59 min" in ending.text or "58 min" in ending.text


async def test_taps_are_not_shed_while_the_count_of_the_backlog_is_on_its_way(
    services: Services, group: Chat, run_bot: RunBot
) -> None:
    telegram = group.telegram
    round_ = await open_round(services, group)
    for user in [telegram.user("Player") for _ in range(25)]:
        for row in draw_wrong_guesses(round_, 24):
            for data in list_buttons(round_, row):
                await build_press(group, user, data)

    def delay_next_count(*_: object) -> None:
        telegram.faults[:] = [Fault("getWebhookInfo", delay_ms=9_000)]

    telegram.updates.on_poll = lambda _updates, limit: limit == 100 and delay_next_count()
    async with run_bot():
        await wait_for_guesses(services, telegram, 600)


async def send_every_kind(chat: Chat, round_: Round, people: Iterator[User], command: str) -> None:
    """Send 25 updates, which hold seven guesses."""
    tapped, *typed = draw_wrong_guesses(round_, 7)
    for row in typed:
        await chat.send(next(people), spell(round_, row))
    tapper = next(people)
    for data in list_buttons(round_, tapped):
        await build_press(chat, tapper, data)
    for text in [*["Hello"] * 11, command]:
        await chat.send(next(people), text)
    await chat.set_status(chat.telegram.user("Guest"), "member")


async def test_50000_updates_of_every_kind_are_all_handled(
    services: Services,
    telegram: FakeTelegram,
    run_bot: RunBot,
    monkeypatch: pytest.MonkeyPatch,
    *,
    ana: User,
    ben: User,
) -> None:
    """Each chat ends in one of four ways, and its round expires while the bot is down."""
    # A slow machine needs longer than Telegram keeps a press. The bot dates presses by that
    # lifetime, so both sides must assume the same.
    monkeypatch.setattr("testbed.fake_telegram.updates._PRESS_LIFETIME_MS", HOUR_MS)
    monkeypatch.setattr("bot.telegram.inbound.routing.stream.PRESS_LIFETIME_MS", HOUR_MS)
    telegram.updates.allow(["message", "callback_query", "chat_member"])
    chats = [telegram.supergroup("Room", ana, ben) for _ in range(40)]
    playing = {chat: await open_round(services, chat) for chat in chats}
    people = cycle([telegram.user("Player") for _ in range(37)])
    for turn in range(50):
        for chat, round_ in playing.items():
            await send_every_kind(chat, round_, people, "/me" if turn % 2 else "/g 🍎")
    endings = dict(zip(chats, cycle([[], ["code"], ["/endgame", "code"], ["/pause", "code"]])))
    for chat, texts in endings.items():
        code = spell(playing[chat], playing[chat].secret)
        for text in texts:
            await chat.send(*((ben, code) if text == "code" else (ana, text)))
        await expire(services, playing[chat], ago_s=5)
    assert len(telegram.updates) > 50_000
    backdate(telegram, 140, 10)

    async def has_ended(chat: Chat) -> bool:
        room = Room(services, chat.id)
        return await room.is_over() or await is_paused(room)

    async with run_bot():
        for chat in chats:
            await wait_until(lambda chat=chat: has_ended(chat), "the round ends", _TIMEOUT_MS, 100)
        private = telegram.private(ana)
        await private.send(ana, "/newgame")
        await private.wait_for("Round 1", timeout_ms=_TIMEOUT_MS)
        for chat, texts in endings.items():
            round_ = await Room(services, chat.id).round()
            assert (round_.winner_id is not None) == (texts == ["code"])
            assert round_.is_ended_early == ("/endgame" in texts)
            assert round_.is_timer_paused == ("/pause" in texts)
            if "/pause" in texts:  # on a busy machine, it overtakes guesses, which then wait
                await chat.send(ana, "/resume")
        await wait_for_guesses(services, telegram, 40 * 50 * 7 + 10)
    assert await count_rows(services, guesses) == 40 * 50 * 7 + 10


@pytest.mark.parametrize("fault", [{"status": 500}, {"delay_ms": 600_000}], ids=["fails", "hangs"])
async def test_flood_is_shed_and_rounds_end_without_the_size_of_the_backlog(
    services: Services,
    group: Chat,
    ben: User,
    run_bot: RunBot,
    monkeypatch: pytest.MonkeyPatch,
    *,
    fault: dict[str, int],
) -> None:
    monkeypatch.setattr("bot.telegram.client.api._TIMEOUT_S", 1)
    telegram = group.telegram
    flooded = telegram.supergroup("Flood", ben)
    round_ = await open_round(services, group)
    await open_round(services, flooded)
    wrong = await Room(services, flooded.id).wrong()

    async def flood() -> None:
        for _ in range(1_000 - len(telegram.updates)):
            await flooded.send(ben, wrong)

    async def is_shedding() -> bool:
        await flood()
        return any(log["event"] == "texts_shed" for log in logs)

    async def is_over() -> bool:
        await flood()
        return await Room(services, group.id).is_over()

    with capture_logs() as logs:
        async with run_bot():
            await group.wait_for("Round 1")
            await wait_until(lambda: telegram.updates.is_polled, "the bot polls")
            telegram.faults.append(Fault("getWebhookInfo", times=10_000, **fault))
            telegram.round_trip_ms = 50
            await wait_until(is_shedding, "the flood is shed", poll_ms=10)
            await expire(services, round_, ago_s=0)
            await wait_until(is_over, "the round ends during the flood", poll_ms=10)
