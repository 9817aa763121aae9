"""Player activity statistics for operators."""

from collections.abc import Callable

import pytest
from sqlalchemy import update

from engine.game.days import DAY_MS, HOUR_MS
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.daily.groups import join_group
from engine.service.operators import activity
from engine.service.operators.activity import Activity, ActivityCache, Totals, count_activity
from engine.store.tables import chats
from testbed.room import ANA, BEN, MIRA, Room, score_all
from testbed.waiting import wait_until
from tests.engine.service.daily.playing import play, play_from, private_chat
from tests.support.databases import on_both


async def play_round(room: Room, *players: Account) -> None:
    await room.post("/newgame")
    for number, player in enumerate(players):
        await room.post(await room.wrong(number), player)
    await score_all(room.services)


@on_both
async def test_groups_players_and_games_are_counted_once_in_their_periods(
    services: Services, pass_time: Callable[[int], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    await play_round(Room(services, -1), Account(9, "Gone"))
    pass_time(2 * HOUR_MS)
    await play_round(Room(services, -2), ANA, BEN, ANA)
    await play_from(Room(services, -3), MIRA)
    pass_time(7 * DAY_MS - HOUR_MS)
    for thread in (1, 2):  # a forum is one group
        await play_round(Room(services, -4, thread_id=thread, has_topics=True), ANA)
    await play_round(private_chat(services, BEN), BEN)
    await play_round(Room(services, -5))  # nobody guesses
    await join_group(services, Room(services, -6).location, ANA)
    await join_group(services, Room(services, -7).location, ANA)
    async with services.database.transaction() as sql:  # this group has removed the bot
        await sql.execute(update(chats).where(chats.c.tg_chat_id == -7).values(is_unreachable=True))
    await play(services, ANA, wrong_guesses=6)
    expected = Activity(
        last_24_hours=Totals(groups=2, players=2, rounds=3, dailies=1),
        last_7_days=Totals(groups=4, players=3, rounds=4, dailies=2),
    )
    assert await count_activity(services) == expected
    monkeypatch.setattr(activity, "_PAGE_ROWS", 2)
    assert await count_activity(services) == expected, "the same totals over several pages"


@pytest.mark.real_calendar
async def test_activity_windows_stay_correct_after_backward_clock_jump(
    services: Services, pass_time: Callable[[int], None]
) -> None:
    pass_time(30 * DAY_MS)
    services.clock.ahead_ms = 30 * DAY_MS
    await play_round(Room(services), ANA)
    await play(services, BEN)
    pass_time(2 * DAY_MS)
    services.clock.ahead_ms = 30 * DAY_MS
    assert await count_activity(services) == Activity(
        last_24_hours=Totals(groups=0, players=0, rounds=0, dailies=0),
        last_7_days=Totals(groups=1, players=2, rounds=1, dailies=1),
    )


async def test_activity_query_skips_old_rows_and_is_cached(
    services: Services,
    pass_time: Callable[[int], None],
    monkeypatch: pytest.MonkeyPatch,
    statements: list[str],
) -> None:
    monkeypatch.setattr(activity, "_PAGE_ROWS", 1)
    monkeypatch.setattr(activity, "_MAX_WAIT_S", 600)
    monkeypatch.setattr(activity, "_TTL_FACTOR", 10**9)
    await play_round(Room(services), ANA, BEN, MIRA)
    pass_time(8 * DAY_MS)
    cache = ActivityCache(services)
    statements.clear()
    nothing = Totals(groups=0, players=0, rounds=0, dailies=0)
    assert [await cache.read(), await cache.read()] == 2 * [Activity(nothing, nothing)]
    assert len(statements) == 1


async def test_activity_cache_refreshes_quickly_for_small_database(
    services: Services, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(activity, "_TTL_FACTOR", 1)  # a busy machine makes any count slow
    cache = ActivityCache(services)
    await cache.read()
    await play_round(Room(services), ANA)
    one_round = Totals(groups=1, players=1, rounds=1, dailies=0)

    async def shows_the_round() -> bool:
        return await cache.read() == Activity(one_round, one_round)

    await wait_until(shows_the_round, "the view shows the round")
