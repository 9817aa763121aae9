"""For an hour, each win starts the next round of a game night. Date 0 is a Sunday."""

import asyncio
from unittest.mock import ANY

import pytest

from engine import redis_keys
from engine.game.messages import (
    AdminAction,
    Evening,
    GuessList,
    NightCall,
    NightOver,
    NightWinner,
    Reason,
    Rejection,
    RoundOver,
)
from engine.game.model import Account
from engine.game.nights import EVERY_DAY, NightTime
from engine.game.settings import OFF, ON, MenuPage, Setting
from engine.service.admin.bans import record_departure
from engine.service.admin.pause import end_due_pauses
from engine.service.admin.settings import read_settings
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.core.requests import Outcome
from engine.service.operators.actions import set_global_pause, set_room_pause
from engine.service.play import backlog
from engine.service.play.evenings import read_called_players
from engine.service.play.game_nights import end_due_breaks, forget_past_nights
from engine.service.play.rounds import end_due_rounds
from testbed.room import ANA, BEN, MIRA, OLGA, Room, score_all
from tests.engine.service.daily.nights import NIGHTLY, run_nights, win
from tests.engine.service.daily.playing import Calendar
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.databases import on_both

MINUTE_MS = 60_000


@pytest.fixture
async def night(room: Room, calendar: Calendar) -> Room:
    """A room whose nightly game has just begun, at 20:00."""
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "20:00")
    assert await run_nights(room)
    return room


async def read_end(room: Room, calendar: Calendar) -> int:
    """Return the deadline of the newest round, in minutes after 20:00 on date 0."""
    return round(((await room.round()).deadline_ms - calendar.find_ms(0, "20:00")) / MINUTE_MS)


def list_table(evening: Evening | None) -> list[tuple[int, str, int]]:
    assert evening
    return [(row.place, row.name, row.wins) for row in evening.table]


@on_both
async def test_each_win_starts_one_round_that_ends_with_the_hour(
    night: Room, calendar: Calendar
) -> None:
    deadline_ms = (await night.round()).deadline_ms
    for number, winner in enumerate([ANA, BEN, BEN], start=1):
        calendar.go_to(0, f"20:{number}0:00")
        over = await win(night, winner, MIRA)
        assert (over.week_leaders, over.night, over.suggests_daily) == ((), None, False)
        calendar.go_to(0, f"20:{number}0:18")
        assert not await run_nights(night)
        calendar.go_to(0, f"20:{number}0:25")
        assert await run_nights(night)
        round_ = await night.round()
        assert (round_.number, round_.deadline_ms) == (number + 1, deadline_ms)
    assert list_table(over.evening) == [(1, "Ben", 2), (2, "Ana", 1)]

    calendar.go_to(0, "21:01")
    await end_due_rounds(night.services)
    last = (await night.messages(RoundOver))[-1]
    assert last.evening == Evening(over.evening.table, player_count=3, is_over=True)
    assert (last.night.next_ms, last.night.days_ahead) == (calendar.find_ms(1, "20:00"), 1)
    calendar.go_to(0, "21:02")
    assert not await run_nights(night)


@pytest.mark.parametrize(("time", "is_over"), [("20:57:50", False), ("20:58:10", True)])
async def test_win_ends_the_night_if_the_hour_is_nearly_over(
    night: Room, calendar: Calendar, time: str, *, is_over: bool
) -> None:
    calendar.go_to(0, time)
    assert (await win(night, ANA)).evening.is_over == is_over
    calendar.go_to(0, "20:58:40")
    assert await run_nights(night) != is_over


@on_both
async def test_any_member_ends_the_break_once_but_starts_no_ordinary_round(
    night: Room, calendar: Calendar
) -> None:
    await night.choose(Setting.STARTERS, ON)
    await win(night, ANA)
    calendar.go_to(0, "20:01")
    commands = (night.post("/newgame classic 5", it, is_admin=False) for it in (BEN, MIRA))
    await asyncio.gather(*commands, end_due_breaks(night.services))
    round_ = await night.round()
    assert (round_.number, round_.size.name, await read_end(night, calendar)) == (2, "easy", 60)
    await win(night, ANA)
    assert await night.post("/newgame", BEN, is_admin=False) is Outcome.ACCEPTED
    assert await night.post("/endgame", BEN, is_admin=False) is Outcome.REJECTED
    await night.post("/endgame")
    await night.post("/newgame", BEN, is_admin=False)
    assert (await night.messages(Rejection))[-1].reason is Reason.ADMINS_START
    assert (await night.round()).number == 3


async def test_member_may_send_newgame_right_behind_the_winning_code(
    night: Room, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def score(*_: object) -> None:
        await score_all(night.services)

    monkeypatch.setattr(backlog, "wait_for_scoring", score)
    await night.choose(Setting.STARTERS, ON)
    await night.post(await night.secret(), BEN)
    await night.post("/newgame", BEN, is_admin=False)
    assert (await night.round()).number == 2


async def test_only_an_admin_ends_the_night_in_a_break(night: Room, calendar: Calendar) -> None:
    await win(night, BEN)
    await night.post("/endgame", BEN, is_admin=False)
    assert await night.messages(Rejection) == [Rejection(Reason.NOT_ADMIN, "Ben")]
    await night.post("/endgame")
    (over,) = await night.messages(NightOver)
    assert over.evening == Evening((NightWinner(1, "Ben", 1),), player_count=1, is_over=True)
    calendar.go_to(0, "20:01")
    assert not await run_nights(night)


async def test_endgame_ends_the_night_although_a_queued_code_wins_the_round(night: Room) -> None:
    await night.post(await night.secret(), BEN)
    await night.post("/endgame")
    assert (await win(night, BEN)).evening.is_over


@on_both
async def test_pauses_in_rounds_and_in_breaks_move_the_end(night: Room, calendar: Calendar) -> None:
    room_id = (await night.round()).room_id
    await win(night, ANA)
    await night.post("/pause")
    calendar.go_to(0, "20:10")
    assert not await run_nights(night)
    assert await night.post("/newgame") is Outcome.REJECTED
    await night.post("/resume")
    assert await run_nights(night)
    assert await read_end(night, calendar) == 70

    calendar.go_to(0, "20:20:30")
    await night.post("/pause")
    calendar.go_to(0, "20:25:30")
    await night.post("/resume")
    deadline_ms = (await night.round()).deadline_ms
    await win(night, ANA)
    await night.post("/newgame")
    assert (await night.round()).deadline_ms == deadline_ms
    assert await read_end(night, calendar) == 75

    await win(night, ANA)
    await set_room_pause(night.services, OLGA, room_id, is_paused=True)
    calendar.go_to(0, "22:25:30")
    assert not await run_nights(night)
    await set_room_pause(night.services, OLGA, room_id, is_paused=False)
    assert await run_nights(night)
    assert await read_end(night, calendar) == 195


async def test_pause_of_a_whole_forum_stops_a_break(services: Services, calendar: Calendar) -> None:
    topic, other = (Room(services, thread_id=number, has_topics=True) for number in (7, 8))
    await topic.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "20:00")
    await run_nights(topic)
    await win(topic, ANA)
    await other.post("/pause")
    calendar.go_to(0, "20:30")
    assert not await run_nights(topic)
    await other.post("/resume")
    assert await run_nights(topic)
    assert await read_end(topic, calendar) == 90


@pytest.mark.parametrize("ending", ["won", "expired", "stopped"])
async def test_night_goes_on_after_the_ordinary_round_that_it_found(
    room: Room, calendar: Calendar, ending: str
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:57")
    await room.post("/newgame", BEN)
    calendar.go_to(0, "20:00")
    assert not await run_nights(room)
    assert len(await room.messages(NightCall)) == 1
    assert await read_end(room, calendar) == 7
    if ending == "won":
        assert list_table((await win(room, ANA)).evening) == [(1, "Ana", 1)]
    elif ending == "stopped":
        await room.post("/endgame", BEN, is_admin=False)
    calendar.go_to(0, "20:08")
    await end_due_rounds(room.services)
    calendar.go_to(0, "20:09")
    assert await run_nights(room)
    assert await read_end(room, calendar) == 60


async def test_break_waits_for_earlier_updates_and_starts_no_round_after_the_hour(
    night: Room, calendar: Calendar
) -> None:
    await win(night, ANA)
    await night.services.redis.set(redis_keys.WATERMARK, calendar.find_ms(0, "20:00:10"))
    calendar.go_to(0, "20:10")
    assert not await run_nights(night)
    await night.services.redis.delete(redis_keys.WATERMARK)
    calendar.go_to(0, "20:59:30")
    assert not await run_nights(night)
    (over,) = await night.messages(NightOver)
    assert list_table(over.evening) == [(1, "Ana", 1)]


async def test_night_plays_to_its_end_after_it_was_turned_off(
    night: Room, calendar: Calendar
) -> None:
    await night.choose(Setting.NIGHT, OFF)
    await win(night, ANA)
    calendar.go_to(0, "20:59:30")
    await night.post("/newgame")
    (over,) = await night.messages(NightOver)
    assert over.night is None
    assert not (await night.round()).is_game_night


@on_both
async def test_restore_repeats_neither_a_round_nor_a_night(night: Room, calendar: Calendar) -> None:
    later = Room(night.services, -2)
    await later.choose(Setting.NIGHT, "7-21")
    await night.post("/pause")
    calendar.go_to(0, "20:30")
    await night.post("/resume")
    await win(night, ANA)
    calendar.go_to(0, "21:10")
    await forget_past_nights(night.services)
    assert not await run_nights(night)
    assert not await run_nights(later)
    calendar.go_to(1, "21:00")
    assert await run_nights(later)


async def test_table_has_the_winner_of_the_round_and_no_hidden_player(night: Room) -> None:
    zoe, troll = Account(4, "Zoe"), Account(5, "Troll")
    for winner in [troll, troll, troll, ANA, ANA, BEN, BEN, MIRA]:
        await win(night, winner)
        await night.post("/newgame")
    await night.post("/ignore", replied_to=troll)
    assert list_table((await win(night, zoe)).evening) == [
        (1, "Ana", 2),
        (1, "Ben", 2),
        (3, "Mira", 1),
        (3, "Zoe", 1),
    ]


@on_both
async def test_announcement_calls_five_players_of_the_previous_night_only(
    night: Room, calendar: Calendar
) -> None:
    async def begin(day: int) -> list[str]:
        await night.post("/endgame")
        calendar.go_to(day, "20:00")
        assert await run_nights(night)
        room = await register_room(services, night.location)
        called = await read_called_players(services, room, (await night.round()).id)
        return [account.name for account in called]

    services = night.services
    others = [Account(number, f"P{number}") for number in range(10, 17)]
    ignored, departed, deleted, best, *losers = others
    for winner in (ignored, departed, deleted, BEN, best, best):
        await win(night, winner, MIRA, *losers)
        await night.post("/newgame")
    await night.post("/ignore", replied_to=ignored)
    await record_departure(services, night.location.tg_chat_id, departed.tg_user_id)
    await press_delete(night, deleted)
    await finish_deletions(services)
    called = await begin(1)
    assert called[:2] == [best.name, "Ben"]
    assert len(called) == 5
    assert set(called[2:]) < {"Mira", *(each.name for each in losers)}
    await win(night, ANA)
    assert await begin(2) == ["Ana"]
    assert await begin(3) == []


async def test_round_that_outlasts_the_night_has_an_ordinary_result(
    room: Room, calendar: Calendar
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:00")
    await room.post("/newgame 1 day")
    calendar.go_to(0, "20:00")
    await run_nights(room)
    calendar.go_to(1, "11:00")
    over = await win(room, BEN, ANA)
    assert over.evening is None
    assert over.week_leaders


async def test_night_that_begins_during_another_extends_it(night: Room, calendar: Calendar) -> None:
    await win(night, BEN)
    await night.post("/newgame")
    await night.choose(Setting.NIGHT, NightTime(EVERY_DAY, 21).encode())
    await night.post("/pause")
    calendar.go_to(0, "20:10")
    await night.post("/resume")
    calendar.go_to(0, "21:00")
    await run_nights(night)
    assert list_table((await win(night, BEN)).evening) == [(1, "Ben", 2)]
    await night.post("/newgame")
    assert await read_end(night, calendar) == 120


async def test_wins_of_a_night_that_was_paused_for_a_day_do_not_count_tonight(
    night: Room, calendar: Calendar
) -> None:
    await win(night, BEN)
    await night.post("/newgame")
    await night.post("/pause")
    calendar.go_to(1, "19:55")
    await night.post("/resume")
    calendar.go_to(1, "20:00")
    await run_nights(night)
    assert list_table((await win(night, ANA)).evening) == [(1, "Ana", 1)]


async def test_member_who_ended_the_break_hears_that_only_admins_end_the_round(night: Room) -> None:
    await win(night, BEN)
    for command in ("/newgame", "/endgame"):
        await night.post(command, BEN, is_admin=False)
    assert await night.messages(Rejection) == [Rejection(Reason.NOT_ADMIN, "Ben")]


async def list_ignorable(room: Room) -> list[tuple[str, int]]:
    registered = await register_room(room.services, room.location)
    view = await read_settings(room.services, registered, MenuPage(Setting.IGNORE))
    return [(each.account.name, each.guess_count) for each in view.players]


@on_both
async def test_players_of_the_round_before_a_break_can_still_be_ignored(night: Room) -> None:
    await win(night, BEN, ANA, ANA)
    await night.post("/newgame", MIRA, is_admin=False)
    assert await list_ignorable(night) == [("Mira", 0), ("Ana", 2), ("Ben", 1)]
    await win(night, ANA)
    assert await list_ignorable(night) == [("Mira", 0), ("Ana", 1), ("Ben", 1)]
    await night.post("/newgame")
    assert await list_ignorable(night) == [("Ana", 1)]
    for command in ("/endgame", "/newgame"):
        await night.post(command)
    assert await list_ignorable(night) == [("Ana", 0)]


async def test_guesses_lists_the_last_round_until_the_next_one_has_a_guess(night: Room) -> None:
    await night.post("/guesses")
    await win(night, BEN, ANA)
    await night.post("/newgame")
    await night.post("/guesses")
    await night.post(await night.wrong())
    await score_all(night.services)
    await night.post("/guesses")
    assert await night.messages(GuessList) == [
        GuessList(1),
        GuessList(1, None, 2, ANY),
        GuessList(2, None, 1, ANY),
    ]


async def test_end_of_a_timed_pause_in_a_break_is_announced(
    night: Room, calendar: Calendar
) -> None:
    await win(night, BEN)
    await night.post("/pause 15")
    calendar.go_to(0, "20:16")
    await end_due_pauses(night.services)
    assert (await night.messages(AdminAction))[-1].change == "pause_over"
    assert await run_nights(night)


async def test_break_waits_while_all_scoring_is_paused(night: Room, calendar: Calendar) -> None:
    await win(night, BEN)
    await set_global_pause(night.services, OLGA, is_paused=True)
    calendar.go_to(0, "20:01")
    assert not await run_nights(night)
    await set_global_pause(night.services, OLGA, is_paused=False)
    assert await run_nights(night)


async def test_night_ends_if_the_game_moves_to_another_topic_in_a_break(
    services: Services, calendar: Calendar
) -> None:
    first, second = (Room(services, thread_id=each, has_topics=True) for each in (7, 8))
    await first.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "20:00")
    assert await run_nights(first)
    await win(first, BEN)
    await second.choose(Setting.TOPIC, ON)
    calendar.go_to(0, "20:01")
    assert not await run_nights(first)
    assert await first.messages(NightOver)
