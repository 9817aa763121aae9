"""A player who asks for it is reminded of an unplayed daily puzzle."""

import pytest

from engine.game.message_order import find_obsolete
from engine.game.messages import DailyFinished, Reminder
from engine.game.settings import OFF, Setting
from engine.service.core.chats import close_chat, reopen_chat
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.daily.groups import join_group
from engine.store.leaderboards import read_time_zone
from engine.store.outbox import read_backlog
from testbed.room import ANA, Room, unsent
from tests.engine.service.daily.playing import (
    Calendar,
    move_player,
    play,
    private_chat,
    write_all_due_digests,
)
from tests.engine.service.deleting import press_delete
from tests.support.databases import on_both


@pytest.fixture
def chat(services: Services, calendar: Calendar) -> Room:  # noqa: ARG001 - sets the date
    return private_chat(services, ANA)


async def is_reminded(chat: Room, calendar: Calendar, *moment: int | str) -> bool:
    count = len(await chat.messages(Reminder))
    calendar.go_to(*moment)
    await write_all_due_digests(chat.services)
    return len(await chat.messages(Reminder)) > count


async def test_reminder_is_off_by_default_and_offered_until_it_is_on(
    chat: Room, calendar: Calendar
) -> None:
    await play(chat.services, ANA)
    await chat.choose(Setting.ZONE, "Asia/Kolkata")
    await close_chat(chat.services, ANA.tg_user_id)
    await reopen_chat(chat.services, ANA.tg_user_id)
    assert not await is_reminded(chat, calendar, 1, "17:00")
    await play(chat.services, ANA)
    await chat.choose(Setting.DIGEST, "18")
    await chat.post("/today", message_id=500)
    results = await chat.messages(DailyFinished)
    assert [each.offers_reminder for each in results] == [True, False]


@on_both
async def test_reminder_comes_once_at_the_players_hour_unless_the_puzzle_was_played(
    chat: Room, calendar: Calendar
) -> None:
    await move_player(chat.services, ANA, "Asia/Kolkata")
    await chat.choose(Setting.DIGEST, "20")
    assert not await is_reminded(chat, calendar, 0, "19:59", "Asia/Kolkata")
    assert await is_reminded(chat, calendar, 0, "20:00", "Asia/Kolkata")
    await chat.choose(Setting.DIGEST, "21")
    assert not await is_reminded(chat, calendar, 0, "21:00", "Asia/Kolkata")
    await play(chat.services, ANA)
    calendar.go_to(1, "08:00", "Asia/Kolkata")
    await play(chat.services, ANA)
    assert not await is_reminded(chat, calendar, 1, "21:00", "Asia/Kolkata")
    assert await is_reminded(chat, calendar, 2, "21:00", "Asia/Kolkata")
    assert (await chat.messages(Reminder))[-1] == Reminder(calendar.first_day + 2, 2, is_last=False)


async def test_earlier_hour_takes_effect_tomorrow(chat: Room, calendar: Calendar) -> None:
    await chat.choose(Setting.DIGEST, "20")
    await chat.choose(Setting.DIGEST, "8")
    assert not await is_reminded(chat, calendar, 0, "20:00")
    assert await is_reminded(chat, calendar, 1, "08:00")


@on_both
async def test_reminders_stop_after_three_in_a_row_were_ignored(
    chat: Room, calendar: Calendar
) -> None:
    await chat.choose(Setting.DIGEST, "20")
    for day in range(8):
        assert await is_reminded(chat, calendar, day, "20:00") == (day < 6)
        if day == 2:
            await play(chat.services, ANA)
    assert [each.is_last for each in await chat.messages(Reminder)] == [False, False, True] * 2
    await chat.choose(Setting.DIGEST, "20")
    assert await is_reminded(chat, calendar, 8, "20:00")


@pytest.mark.parametrize("cause", ["off", "blocked", "deleted", "paused"])
async def test_no_reminder_comes_against_the_players_will(
    chat: Room, calendar: Calendar, cause: str
) -> None:
    await chat.choose(Setting.DIGEST, "20")
    await {
        "off": lambda: chat.choose(Setting.DIGEST, OFF),
        "blocked": lambda: close_chat(chat.services, ANA.tg_user_id, is_removed=True),
        "deleted": lambda: press_delete(chat, ANA),
        "paused": lambda: chat.post("/pause"),
    }[cause]()
    await chat.post("/start", message_id=500)
    assert not await is_reminded(chat, calendar, 0, "20:00")


@on_both
async def test_reminder_keeps_the_zone_that_the_menu_showed(chat: Room, calendar: Calendar) -> None:
    zone = "America/Los_Angeles"
    first, second = Room(chat.services, -1), Room(chat.services, -2)
    await first.choose(Setting.ZONE, zone)
    await second.choose(Setting.ZONE, "Europe/Lisbon")
    await join_group(chat.services, first.location, ANA)
    await chat.choose(Setting.DIGEST, "9")
    calendar.go_to(0, "10:01")
    await join_group(chat.services, second.location, ANA)
    for day in range(2):
        assert not await is_reminded(chat, calendar, day, "08:59", zone)
        assert await is_reminded(chat, calendar, day, "09:00", zone)


async def test_reminder_that_is_over_an_hour_late_is_neither_written_nor_sent(
    chat: Room, calendar: Calendar
) -> None:
    await chat.choose(Setting.DIGEST, "18")
    assert not await is_reminded(chat, calendar, 0, "19:01")
    assert await is_reminded(chat, calendar, 1, "18:50")
    reminder = (await unsent(chat.services))[-1]
    backlog = await read_backlog(chat.services.database, [reminder.id])
    assert find_obsolete(backlog, calendar.find_ms(1, "18:59")) == []
    assert find_obsolete(backlog, calendar.find_ms(1, "19:01")) == [reminder]


async def test_reminder_doesnt_tie_a_player_without_a_zone_to_utc(chat: Room) -> None:
    group = Room(chat.services, -1)
    await chat.choose(Setting.DIGEST, "9")
    await group.choose(Setting.ZONE, "America/Los_Angeles")
    await join_group(chat.services, group.location, ANA)
    private = await register_room(chat.services, chat.location)
    async with chat.services.database.reading() as sql:
        assert await read_time_zone(sql, private.chat_id) == "America/Los_Angeles"
