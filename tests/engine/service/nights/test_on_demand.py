"""An admin's /gamenight starts a night now."""

import pytest
import sqlalchemy as sa

from engine.game.messages import AdminAction, NightCall, Reason, Rejection
from engine.game.settings import ON, Setting
from engine.service.core.context import Services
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
