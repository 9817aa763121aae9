"""Until its fixed end, a game night starts one round after another. Date 0 is a Sunday."""

import asyncio
import re
from unittest.mock import ANY

import pytest

from bot.texts.render import Renderer
from engine import redis_keys
from engine.game.messages import (
    AdminAction,
    GuessList,
    NightCall,
    NightOver,
    Reason,
    Rejection,
    RoundOver,
)
from engine.game.model import Account
from engine.game.settings import OFF, ON, MenuPage, Setting
from engine.service.admin.bans import record_departure
from engine.service.admin.pause import end_due_pauses
from engine.service.admin.settings import read_settings
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.core.requests import Outcome
from engine.service.operators.actions import set_global_pause, set_room_pause
from engine.service.play import backlog
from engine.service.play.nights.starting import forget_past_nights
from engine.service.play.nights.timer import run_due_nights
from engine.service.play.nights.views import read_call
from engine.service.play.rounds import end_due_rounds
from engine.service.workers.timers import list_timers
from engine.store import pauses
from testbed.room import ANA, BEN, MIRA, OLGA, Room, score_all
from tests.engine.service.daily.playing import Calendar
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.engine.service.nights.playing import (
    NIGHTLY,
    finish_night,
    list_table,
    run_nights,
    stop_night,
    win,
)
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


@on_both
async def test_each_win_starts_one_round_that_ends_with_the_hour(
    night: Room, calendar: Calendar
) -> None:
    deadline_ms = (await night.round()).deadline_ms
    for number, winner in enumerate([ANA, BEN, BEN], start=1):
        calendar.go_to(0, f"20:{number}0:00")
        over = await win(night, winner, MIRA)
        assert (over.week_leaders, over.next_night, over.suggests_daily) == ((), None, False)
        calendar.go_to(0, f"20:{number}0:18")
        assert not await run_nights(night)
        calendar.go_to(0, f"20:{number}0:25")
        assert await run_nights(night)
        round_ = await night.round()
        assert (round_.number, round_.deadline_ms) == (number + 1, deadline_ms)
    assert list_table(over.tonight) == [(1, "Ben", 2), (2, "Ana", 1)]

    calendar.go_to(0, "21:01")
    await end_due_rounds(night.services)
    last = (await night.messages(RoundOver))[-1]
    assert (last.tonight.table, last.tonight.player_count) == (over.tonight.table, 3)
    assert (last.next_night.next_ms, last.next_night.days_ahead) == (
        calendar.find_ms(1, "20:00"),
        1,
    )
    calendar.go_to(0, "21:02")
    assert not await run_nights(night)


@pytest.mark.parametrize(("time", "goes_on"), [("20:57:20", True), ("20:57:45", False)])
async def test_no_round_starts_in_the_last_two_minutes(
    night: Room, calendar: Calendar, time: str, *, goes_on: bool
) -> None:
    calendar.go_to(0, time)
    assert ((await win(night, ANA)).tonight.next_round_ms is not None) == goes_on
    calendar.go_to(0, "20:57:50")
    await run_nights(night)
    calendar.go_to(0, "20:58:30")
    assert await run_nights(night) == goes_on
    calendar.go_to(0, "21:00:30")
    assert list_table(await finish_night(night)) == [(1, "Ana", 1)]


@on_both
async def test_any_member_ends_the_break_once_but_starts_no_ordinary_round(
    night: Room, calendar: Calendar
) -> None:
    await night.choose(Setting.STARTERS, ON)
    await win(night, ANA)
    calendar.go_to(0, "20:01")
    commands = (night.post("/newgame classic 5", it, is_admin=False) for it in (BEN, MIRA))
    await asyncio.gather(*commands, run_due_nights(night.services))
    round_ = await night.round()
    assert (round_.number, round_.size.name, await read_end(night, calendar)) == (2, "easy", 60)
    await win(night, ANA)
    assert await night.post("/newgame", BEN, is_admin=False) is Outcome.ACCEPTED
    assert await night.post("/endgame", BEN, is_admin=False) is Outcome.REJECTED
    await stop_night(night)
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
    assert (list_table(over.tonight), over.tonight.player_count) == ([(1, "Ben", 1)], 1)
    calendar.go_to(0, "20:01")
    assert not await run_nights(night)


async def test_endgame_stops_only_the_round(night: Room, calendar: Calendar) -> None:
    await win(night, ANA)
    await night.post("/newgame classic", BEN, is_admin=False)
    await night.post("/endgame")
    stopped = (await night.messages(RoundOver))[-1]
    assert "A second /endgame ends game night." in Renderer().render(stopped)
    calendar.go_to(0, "20:01")
    assert await run_nights(night)


async def test_second_endgame_ends_the_night_once_a_queued_code_is_scored(
    night: Room, calendar: Calendar
) -> None:
    await night.post(await night.secret(), BEN)
    await stop_night(night)
    calendar.go_to(0, "20:01")
    await run_due_nights(night.services)
    assert not await night.messages(NightOver)
    await score_all(night.services)
    assert list_table(await finish_night(night)) == [(1, "Ben", 1)]


@on_both
async def test_pauses_move_the_deadline_of_a_round_but_not_the_end(
    night: Room, calendar: Calendar
) -> None:
    room_id = (await night.round()).room_id
    await win(night, ANA)
    await set_room_pause(night.services, OLGA, room_id, is_paused=True)
    calendar.go_to(0, "20:10:30")
    assert not await run_nights(night)
    assert await night.post("/newgame") is Outcome.REJECTED
    await set_room_pause(night.services, OLGA, room_id, is_paused=False)
    assert await run_nights(night)
    assert await read_end(night, calendar) == 60

    calendar.go_to(0, "20:20:30")
    await night.post("/pause")
    calendar.go_to(0, "20:25:30")
    await night.post("/resume")
    assert await read_end(night, calendar) == 65
    ends_ms = calendar.find_ms(0, "21:00")
    assert (await night.board()).deadline_ms == pytest.approx(ends_ms, rel=0, abs=20_000)
    calendar.go_to(0, "21:01")
    assert list_table(await finish_night(night)) == [(1, "Ana", 1)]
    over = await win(night, BEN)
    assert over.tonight is None
    assert over.duration_ms == pytest.approx(45.5 * MINUTE_MS, abs=20_000)


@pytest.mark.parametrize(("time", "counts"), [("20:59:40", True), ("21:00:30", False)])
async def test_win_counts_if_its_code_was_sent_during_the_night(
    night: Room, calendar: Calendar, time: str, *, counts: bool
) -> None:
    await win(night, ANA)
    calendar.go_to(0, "20:58:30")
    await run_nights(night)
    await night.post("/newgame")
    calendar.go_to(0, time)
    await night.post(await night.secret(), BEN)
    calendar.go_to(0, "21:01")
    await run_due_nights(night.services)
    await score_all(night.services)
    assert ((1, "Ben", 1) in list_table(await finish_night(night))) == counts


async def test_first_round_opens_when_an_earlier_pause_ends(room: Room, calendar: Calendar) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:58")
    await room.post("/pause 5")
    calendar.go_to(0, "20:00")
    assert not await run_nights(room)
    assert not await room.messages(NightCall)
    calendar.go_to(0, "20:03:30")
    (timer,) = [each for each in list_timers(room.services) if each.find_due is pauses.find_due]
    await timer.step(room.services)
    assert await read_end(room, calendar) == 60
    assert len(await room.messages(NightCall)) == 1


async def test_round_that_expired_during_an_outage_does_not_shorten_the_night(
    room: Room, calendar: Calendar
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "18:30")
    await room.post("/newgame")
    calendar.go_to(0, "20:05")
    assert not await run_nights(room)
    await end_due_rounds(room.services)
    assert (await room.messages(RoundOver))[-1].tonight is None
    assert await run_nights(room)
    assert await read_end(room, calendar) == 65
    assert await room.messages(NightCall) == [NightCall(is_playing=False)]


@on_both
async def test_blind_hidden_and_deleted_players_win_no_night(
    night: Room, calendar: Calendar
) -> None:
    deleted = Account(5, "Deleted")
    for winner in (deleted, deleted, BEN, ANA, ANA):
        if winner == ANA:
            for _ in range(2):
                await night.post_guesses([await night.wrong()] * 28, ANA)
                await score_all(night.services)
        await win(night, winner, MIRA)
        await night.post("/newgame")
    await night.post("/ignore", replied_to=deleted)
    await press_delete(night, deleted)
    calendar.go_to(0, "21:01")
    assert list_table(await finish_night(night)) == [(1, "Ben", 1)]


async def test_night_that_is_paused_in_a_break_is_not_polled_and_says_so(night: Room) -> None:
    await win(night, BEN)
    await night.post("/pause")
    notice = (await night.messages(AdminAction))[-1]
    assert notice.night_notes == ("pause_in_night", "pause_stops_nights")
    await run_due_nights(night.services)
    assert not await run_due_nights(night.services)
    await night.post("/endgame")
    (over,) = await night.messages(NightOver)
    assert "stays paused" in Renderer().render(over)


async def test_board_and_guesses_in_a_break_say_when_the_next_round_starts(night: Room) -> None:
    await win(night, BEN)
    for text in (await night.wrong(), "/board", f"/g {await night.wrong()}", "nice one 🎉"):
        await night.post(text)
    rejections = await night.messages(Rejection)
    assert [each.reason for each in rejections] == [Reason.NIGHT_BREAK] * 3
    assert re.search(r"The next round starts in \d+\ss", Renderer().render(rejections[0]))


async def test_last_table_lists_ten_winners_and_counts_the_others(
    night: Room, calendar: Calendar
) -> None:
    for number in range(13):
        await win(night, Account(100 + number, f"P{number}"))
        await night.post("/newgame")
    calendar.go_to(0, "21:01")
    assert len((await finish_night(night)).table) == 10
    last = (await night.messages(RoundOver))[-1]
    assert "\nand 3 more\n🏆 It's a tie" in Renderer().render(last)
    assert "\nи ещё 3\n" in Renderer("ru").render(last)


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
    assert await read_end(topic, calendar) == 60


@pytest.mark.parametrize("ending", ["won", "expired", "stopped"])
async def test_night_goes_on_after_the_ordinary_round_that_it_found(
    room: Room, calendar: Calendar, ending: str
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:57")
    await room.post("/newgame", BEN)
    calendar.go_to(0, "20:00")
    await run_nights(room)
    assert await room.messages(NightCall) == [NightCall(is_scheduled=True, is_playing=True)]
    assert await read_end(room, calendar) == 7
    if ending == "won":
        assert list_table((await win(room, ANA)).tonight) == [(1, "Ana", 1)]
    elif ending == "stopped":
        await room.post("/endgame")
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
    calendar.go_to(0, "21:00:05")
    assert list_table(await finish_night(night)) == [(1, "Ana", 1)]


async def test_night_plays_to_its_end_after_it_was_turned_off(
    night: Room, calendar: Calendar
) -> None:
    await night.choose(Setting.NIGHT, OFF)
    await win(night, ANA)
    calendar.go_to(0, "20:01")
    assert await run_nights(night)
    calendar.go_to(0, "21:01")
    await finish_night(night)
    assert (await night.messages(RoundOver))[-1].next_night is None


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
    assert list_table((await win(night, zoe)).tonight) == [
        (1, "Ana", 2),
        (1, "Ben", 2),
        (3, "Mira", 1),
        (3, "Zoe", 1),
    ]


@on_both
async def test_call_may_mention_the_players_of_the_previous_night_only(
    night: Room, calendar: Calendar
) -> None:
    async def begin(day: int) -> list[str]:
        await stop_night(night)
        calendar.go_to(day, "20:00")
        assert await run_nights(night)
        room = await register_room(services, night.location)
        _, called = await read_call(services, room)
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
    assert set(called[2:]) == {"Mira", *(each.name for each in losers)}
    await win(night, ANA)
    await night.post("/endgame")
    await night.post("/gamenight")  # nobody plays, so it doesn't count as the previous night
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
    assert (await room.board()).is_game_night
    calendar.go_to(0, "21:01")
    assert (await finish_night(room)).was_idle
    assert not (await room.board()).is_game_night
    calendar.go_to(1, "11:00")
    over = await win(room, BEN, ANA)
    assert over.tonight is None
    assert over.week_leaders


@pytest.mark.parametrize("is_in_break", [False, True])
async def test_scheduled_night_joins_one_that_an_admin_has_started(
    room: Room, calendar: Calendar, *, is_in_break: bool
) -> None:
    await room.choose(Setting.NIGHT, NIGHTLY)
    calendar.go_to(0, "19:30")
    await room.post("/gamenight")
    await win(room, BEN)
    if not is_in_break:
        await room.post("/newgame")
    calendar.go_to(0, "20:00")
    await run_nights(room)
    assert [call.is_scheduled for call in await room.messages(NightCall)] == [False, True]
    assert (await room.board()).is_game_night
    assert await read_end(room, calendar) == 60
    assert list_table((await win(room, BEN)).tonight) == [(1, "Ben", 2)]


async def test_night_that_downtime_has_left_open_is_not_joined_a_day_later(
    night: Room, calendar: Calendar
) -> None:
    await win(night, BEN)
    calendar.go_to(1, "20:00")
    await run_nights(night)
    assert list_table(await finish_night(night)) == [(1, "Ben", 1)]
    assert await run_nights(night)
    assert list_table((await win(night, ANA)).tonight) == [(1, "Ana", 1)]


async def test_wins_of_a_night_that_was_paused_for_a_day_do_not_count_tonight(
    night: Room, calendar: Calendar
) -> None:
    await win(night, BEN)
    await night.post("/newgame")
    await night.post("/pause")
    calendar.go_to(0, "21:01")
    assert list_table(await finish_night(night)) == [(1, "Ben", 1)]
    calendar.go_to(1, "19:55")
    await night.post("/resume")
    calendar.go_to(1, "20:00")
    await run_nights(night)
    assert list_table((await win(night, ANA)).tonight) == [(1, "Ana", 1)]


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
    for command in ("/endgame", "/endgame", "/newgame"):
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
