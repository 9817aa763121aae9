"""An admin's /gamenight starts a night now."""

import pytest
import sqlalchemy as sa

from engine.game.messages import (
    AdminAction,
    NightCall,
    NightOver,
    NightWithoutTopic,
    Reason,
    Rejection,
)
from engine.game.settings import ON, Setting
from engine.service.core.addresses import record_refusal
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.play.nights.starting import move_night
from engine.store.tables import game_nights, nights
from testbed.room import ANA, BEN, Room
from tests.engine.service.daily.playing import Calendar, private_chat
from tests.engine.service.nights.playing import NIGHTLY, finish_night, run_nights, stop_night, win
from tests.support.databases import on_both


async def read_reasons(room: Room) -> list[Reason]:
    return [each.reason for each in await room.messages(Rejection)]


@pytest.mark.parametrize(("words", "minutes"), [("", 60), ("5", 5), ("1h30", 90), ("3 hours", 180)])
async def test_night_lasts_as_long_as_the_admin_says(room: Room, words: str, minutes: int) -> None:
    await room.post(f"/gamenight {words}")
    assert (await room.round()).minutes == minutes
    assert await room.messages(NightCall) == [NightCall(is_scheduled=False, is_playing=False)]


@pytest.mark.parametrize("words", ["0", "4", "181", "1 day", "at 20:00", "tomorrow"])
async def test_other_words_start_no_night(room: Room, words: str) -> None:
    await room.post(f"/gamenight {words}")
    assert await read_reasons(room) == [Reason.BAD_NIGHT]
    assert not await run_nights(room)


async def test_only_an_admin_starts_one_night_per_group_in_its_game_topic(
    services: Services,
) -> None:
    first, second = (Room(services, thread_id=each, has_topics=True) for each in (7, 8))
    await private_chat(services, ANA).post("/gamenight")
    await first.post("/gamenight", BEN, is_admin=False)
    await first.post("/gamenight")
    await second.post("/gamenight")
    await first.choose(Setting.TOPIC, ON)
    await second.post("/gamenight")
    assert await read_reasons(first) == [
        Reason.GROUPS_ONLY,
        Reason.NOT_ADMIN,
        Reason.NIGHT_RUNNING,
        Reason.OTHER_TOPIC,
    ]


async def test_night_in_a_paused_room_says_that_it_waits(room: Room) -> None:
    await room.post("/pause now")
    await room.post("/gamenight")
    assert (await room.messages(AdminAction))[-1].change == "night_waits"
    await room.post("/resume")
    assert await run_nights(room)


@on_both
async def test_nights_on_demand_leave_the_schedule_alone_and_keep_two_rows(
    room: Room, calendar: Calendar
) -> None:
    async def read(table: sa.Table) -> list[object]:
        async with room.services.database.reading() as sql:
            return list(await sql.execute(sa.select(table)))

    await room.choose(Setting.NIGHT, NIGHTLY)
    schedule = await read(game_nights)
    for hour in range(11, 15):
        calendar.go_to(0, f"{hour}:00")
        await room.post("/gamenight 5")
        calendar.go_to(0, f"{hour}:06")
        assert (await finish_night(room)).was_idle
    assert await read(game_nights) == schedule
    for _ in range(3):
        await room.post("/gamenight")
        await win(room, BEN)
        await stop_night(room)
    assert len(await read(nights)) == 2


@on_both
@pytest.mark.parametrize("obstacle", ["pause", "game topic"])
async def test_night_that_cant_be_played_gives_way_to_the_scheduled_one_of_another_topic(
    services: Services, calendar: Calendar, obstacle: str
) -> None:
    first, second = (Room(services, thread_id=each, has_topics=True) for each in (7, 8))
    await second.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:30")
    await first.post("/gamenight")
    await (first.post("/pause") if obstacle == "pause" else second.choose(Setting.TOPIC, ON))
    calendar.go_to(0, "20:00")
    await run_nights(second)
    calendar.go_to(0, "20:01")
    await run_nights(second)
    assert await run_nights(second)
    assert len(await first.messages(NightOver)) == 1


async def test_night_in_another_topic_outlasts_a_short_pause(
    services: Services, calendar: Calendar
) -> None:
    first, second = (Room(services, thread_id=each, has_topics=True) for each in (7, 8))
    await second.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:58")
    await first.post("/gamenight 3h")
    await first.post("/pause 5m")
    for time in ("20:00", "20:01"):
        calendar.go_to(0, time)
        assert not await run_nights(second)
    assert not await first.messages(NightOver)


async def test_late_command_gets_its_full_time(room: Room, calendar: Calendar) -> None:
    request = room._build_request(ANA)._replace(sent_ms=room.services.clock.now_ms())
    calendar.go_to(0, "11:30")
    await room.run(request, "/gamenight")
    assert (await room.round()).minutes == 60


async def test_board_says_that_the_night_is_nearly_over(room: Room, calendar: Calendar) -> None:
    await room.post("/gamenight 5")
    calendar.go_to(0, "10:04")
    await win(room, BEN)
    await room.post("/board")
    assert await read_reasons(room) == [Reason.NIGHT_NEARLY_OVER]


async def test_refused_call_leaves_the_schedule_alone(services: Services) -> None:
    room = Room(services, thread_id=7, has_topics=True)
    await room.choose(Setting.TOPIC, ON)
    await room.choose(Setting.NIGHT, NIGHTLY)
    refused = await register_room(services, room.location)
    await record_refusal(services, refused)
    for _ in range(3):
        await room.post("/gamenight")
        await move_night(services, refused)
    assert await room.messages(NightWithoutTopic) == [NightWithoutTopic(None)] * 3
