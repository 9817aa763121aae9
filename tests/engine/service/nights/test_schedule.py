"""The bot starts a round at a group's hour: once, in time, and unless the room is paused.

Date 0 of the calendar is a Sunday.
"""

import pytest

from engine import redis_keys
from engine.game.days import HOUR_MS
from engine.game.messages import (
    AdminAction,
    BoardUpdate,
    Digest,
    NextNight,
    NightChosen,
    NightOver,
    Reason,
    Rejection,
    RoundOver,
    Urgency,
)
from engine.game.nights import EVERY_DAY, NightTime
from engine.game.settings import OFF, ON, Setting
from engine.service.core.chats import close_chat
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.core.requests import Outcome
from engine.service.operators.actions import set_global_pause, set_room_pause
from engine.service.operators.blocks import set_block
from engine.service.play.nights.starting import find_due_schedules
from engine.service.play.nights.timer import run_due_nights
from engine.service.play.rounds import end_due_rounds
from engine.service.workers.scheduler import Scheduler
from engine.store.nights import schedules
from testbed.room import ANA, BEN, OLGA, Room, score_all
from tests.engine.service.daily.playing import Calendar, play_from
from tests.engine.service.nights.playing import FRIDAYS, NIGHTLY, run_nights, stop_night
from tests.support.databases import on_both


@on_both
async def test_night_starts_once_on_its_weekday_in_the_groups_size_and_zone(
    room: Room, calendar: Calendar
) -> None:
    await room.choose(Setting.NIGHT, FRIDAYS)
    await room.choose(Setting.ZONE, "Asia/Kolkata")
    await room.choose(Setting.SIZE, "classic")
    for moment in [(4, "20:00"), (5, "19:59")]:
        calendar.go_to(*moment, "Asia/Kolkata")
        assert not await run_nights(room)
    calendar.go_to(5, "20:00", "Asia/Kolkata")
    assert await run_nights(room)
    round_ = await room.round()
    assert (round_.number, round_.minutes, round_.size.name) == (1, 60, "classic")
    assert [each.urgency for each in await room.messages(BoardUpdate)] == [Urgency.BULK]

    await room.post("/endgame", BEN, is_admin=False)
    assert await room.messages(Rejection) == [Rejection(Reason.NOT_ADMIN, "Ben")]
    await stop_night(room)
    assert not await run_nights(room)
    (over,) = await room.messages(NightOver)
    assert over.next_night.next_ms == calendar.find_ms(12, "20:00", "Asia/Kolkata")
    assert not (await room.messages(RoundOver))[0].suggests_daily
    await room.run(room.press(ANA), "/newgame")
    assert (await room.round()).minutes == 30


@pytest.mark.parametrize(
    ("moment", "is_started"),
    [((0, "20:29"), True), ((0, "20:31"), False), ((3, "20:10"), True), ((3, "19:59"), False)],
)
async def test_night_is_skipped_if_the_bot_is_over_half_an_hour_late(
    room: Room, calendar: Calendar, moment: tuple[int, str], *, is_started: bool
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(*moment)
    assert await run_nights(room) == is_started
    assert await find_due_schedules(room.services, 9) == []


async def test_night_waits_for_the_updates_from_before_its_hour(
    room: Room, calendar: Calendar
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "20:10")
    await room.services.redis.set(redis_keys.WATERMARK, calendar.find_ms(0, "19:59"))
    assert not await run_nights(room)
    await room.services.redis.set(redis_keys.WATERMARK, calendar.find_ms(0, "20:01"))
    assert await run_nights(room)


@pytest.mark.parametrize(
    "obstacle", ["paused", "by operator", "all paused", "blocked", "removed", "off"]
)
async def test_night_in_which_the_room_is_never_free_ends_without_a_word(
    room: Room, calendar: Calendar, obstacle: str
) -> None:
    services = room.services
    await room.choose(Setting.NIGHT, NIGHTLY)
    room_id = (await register_room(services, room.location)).id
    await {
        "paused": lambda: room.choose(Setting.PAUSE, ON),
        "by operator": lambda: set_room_pause(services, OLGA, room_id, is_paused=True),
        "all paused": lambda: set_global_pause(services, OLGA, is_paused=True),
        "blocked": lambda: set_block(services, OLGA, room.location, is_blocked=True),
        "removed": lambda: close_chat(services, room.location.tg_chat_id, is_removed=True),
        "off": lambda: room.choose(Setting.NIGHT, OFF),
    }[obstacle]()
    unsent = await room.messages(object)
    for time in ("20:00", "21:01"):
        calendar.go_to(0, time)
        assert not await run_nights(room)
    assert await room.messages(object) == unsent
    assert not await run_due_nights(services)
    assert await find_due_schedules(services, 9) == []


@pytest.mark.parametrize("command", ["/pause no game tonight", "/pause"])
async def test_admins_pause_between_rounds_keeps_the_night_from_starting(
    room: Room, calendar: Calendar, command: str
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:30")
    assert await room.post(command, BEN, is_admin=False) is Outcome.IGNORED
    assert await room.post(command) is Outcome.ACCEPTED
    calendar.go_to(0, "20:00")
    assert not await run_nights(room)


@pytest.mark.parametrize(("hour", "first_day"), [(2, 6), (1, 244)], ids=["spring", "autumn"])
async def test_change_of_summer_time_neither_skips_nor_repeats_a_night(
    room: Room, calendar: Calendar, hour: int, first_day: int
) -> None:
    calendar.go_to(first_day, "00:00", "America/Los_Angeles")
    await room.choose(Setting.ZONE, "America/Los_Angeles")
    await room.choose(Setting.NIGHT, NightTime(EVERY_DAY, hour).encode())
    began_ms = calendar.find_ms(first_day, "00:00", "America/Los_Angeles")
    assert (
        calendar.find_ms(first_day + 2, "00:00", "America/Los_Angeles") != began_ms + 48 * HOUR_MS
    )
    for hours in range(1, 40):
        calendar.go_to_ms(began_ms + hours * HOUR_MS)
        if await run_nights(room):
            await stop_night(room)
    assert (await room.round()).number == 2


@pytest.mark.parametrize("weekday", [5, EVERY_DAY])
async def test_night_in_an_hour_that_summer_time_skips_starts_at_midnight(
    room: Room, calendar: Calendar, weekday: int
) -> None:
    zone = "America/Nuuk"
    (day,) = [
        it
        for it in (20, 27)
        if calendar.find_ms(it, "23:00", zone) == calendar.find_ms(it + 1, "00:00", zone)
    ]
    calendar.go_to(day, "12:00", zone)
    await room.choose(Setting.ZONE, zone)
    await room.choose(Setting.NIGHT, NightTime(weekday, 23).encode())
    assert await find_due_schedules(room.services, 9) == []
    calendar.go_to(day + 1, "00:00", zone)
    assert await run_nights(room)
    assert await find_due_schedules(room.services, 9) == []


async def test_nights_that_stay_due_keep_no_digest_waiting(
    room: Room, calendar: Calendar, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def stay_due(*_: object, **__: object) -> None:
        pass

    services = room.services
    for number in range(2, 9):
        await Room(services, -number).choose(Setting.NIGHT, NIGHTLY)
    await play_from(room, ANA)
    monkeypatch.setattr(schedules, "schedule_next", stay_due)
    calendar.go_to(1, "09:00")
    scheduler = Scheduler(services.clock)
    for _ in range(2):
        await services.redis.delete(redis_keys.SCHEDULER_LOCK)
        await scheduler.run_due_events(services)
    assert len(await room.messages(Digest)) == 1


@on_both
async def test_night_turns_itself_off_after_three_in_a_row_without_a_guess(
    room: Room, calendar: Calendar
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    for day in range(9):
        calendar.go_to(day, "20:00")
        assert await run_nights(room) == (day < 6)
        if day == 2:
            await room.post(await room.wrong())
            await score_all(room.services)
        calendar.go_to(day, "21:01")
        await end_due_rounds(room.services)
    results = await room.messages(RoundOver)
    assert [over.urgency is Urgency.BULK for over in results] == [
        True,
        True,
        False,
        True,
        True,
        True,
    ]
    assert results[-2].next_night == NextNight(calendar.find_ms(5, "20:00"), "UTC", days_ahead=1)
    assert results[-1].next_night == NextNight(None, "UTC")


async def test_night_of_a_forum_is_in_its_topic_unless_the_game_is_confined_to_another(
    services: Services, calendar: Calendar
) -> None:
    chosen, other = (Room(services, thread_id=number, has_topics=True) for number in (7, 8))
    await chosen.choose(Setting.NIGHT, NIGHTLY)
    await other.post("/newgame 1 day")
    calendar.go_to(0, "20:00")
    assert await run_nights(chosen)
    await stop_night(chosen)
    await other.post("/endgame")
    await other.choose(Setting.TOPIC, ON)
    calendar.go_to(1, "20:00")
    assert await run_nights(other)


@pytest.mark.parametrize(("time", "is_ours"), [("12:00", False), ("18:59", False), ("19:01", True)])
async def test_plain_pause_is_ours_only_in_the_hour_before_a_night(
    room: Room, calendar: Calendar, time: str, *, is_ours: bool
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, time)
    assert (await room.post("/pause") is Outcome.ACCEPTED) == is_ours


async def test_only_an_endless_pause_says_that_it_stops_game_nights(room: Room) -> None:
    await room.post("/pause now")
    await room.choose(Setting.NIGHT, NIGHTLY)
    await room.post("/pause 5")
    await room.post("/pause now")
    await room.post("/resume")
    await room.choose(Setting.PAUSE, ON)
    pauses = [each for each in await room.messages(AdminAction) if each.says_paused]
    assert [each.night_notes for each in pauses] == [(), (), *[("pause_stops_nights",)] * 2]


async def test_group_is_told_once_of_a_new_time_zone_and_that_game_night_is_off(
    room: Room, calendar: Calendar
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    for setting, value in [(Setting.ZONE, "Asia/Kolkata"), (Setting.NIGHT, OFF)]:
        await room.choose(setting, value)
        await room.choose(setting, value)
    _, moved, off = await room.messages(NightChosen)
    assert moved.next_night.next_ms == calendar.find_ms(0, "20:00", "Asia/Kolkata")
    assert off.next_night is None
