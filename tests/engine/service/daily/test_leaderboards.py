"""A group has one leaderboard for the daily puzzle and the rounds of all its topics."""

import pytest
import sqlalchemy as sa

from engine import redis_keys
from engine.game.days import DAY_MS
from engine.game.messages import Leaderboard, Profile, RoundOver, Winner
from engine.game.model import Account
from engine.game.settings import ON, Setting
from engine.service.core.chats import move_chat
from engine.service.core.context import Services
from engine.service.core.directory import read_room_at
from engine.service.daily.groups import join_group
from engine.store.tables import leaderboards
from testbed.room import ANA, BEN, MIRA, Room, score_all
from tests.engine.service.daily.playing import Calendar, play_from
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.databases import on_both

pytestmark = [on_both, pytest.mark.usefixtures("calendar")]


@pytest.fixture
def topics(services: Services) -> list[Room]:
    return [Room(services, thread_id=thread, has_topics=True) for thread in (2, 3, 4)]


async def win_round(room: Room, winner: Account) -> None:
    await room.post("/newgame")
    await room.post(await room.wrong(), MIRA)
    await room.post(await room.secret(), winner)
    await score_all(room.services)


async def read_top(room: Room) -> tuple[Winner, ...]:
    await room.post("/top")
    top = (await room.messages(Leaderboard))[-1]
    assert top.this_week == top.all_time
    return top.all_time


async def test_leaderboard_is_preserved_when_game_topic_changes(
    room: Room, topics: list[Room]
) -> None:
    games, unvisited, _ = topics
    await win_round(room, BEN)
    assert await read_top(unvisited) == (Winner(1, "Ben", 3),)
    await games.choose(Setting.TOPIC, ON)
    await games.post("/me", BEN)
    assert [profile.wins for profile in await games.messages(Profile)] == [1]
    await win_round(games, BEN)
    assert (await games.messages(RoundOver))[-1].week_leaders == (Winner(1, "Ben", 6),)


async def test_stars_are_preserved_when_unused_room_is_deleted(
    services: Services, topics: list[Room]
) -> None:
    first, second, third = topics
    await play_from(first, BEN)
    await join_group(services, second.location, BEN)
    await third.post("/help")
    assert await read_room_at(services, first.location) is None
    assert await read_top(third) == (Winner(1, "Ben", 5),)


async def test_upgrade_to_a_supergroup_counts_each_star_once(
    services: Services, room: Room
) -> None:
    """Members can play from the supergroup before Telegram reports the upgrade."""
    supergroup = Room(services, -100_500)
    await win_round(room, ANA)
    await play_from(room, ANA)
    await join_group(services, supergroup.location, ANA)
    await play_from(supergroup, BEN, wrong_guesses=2)
    await play_from(supergroup, MIRA, wrong_guesses=6)
    await move_chat(services, room.location.tg_chat_id, supergroup.location.tg_chat_id)
    assert await read_top(supergroup) == (Winner(1, "Ana", 8), Winner(2, "Ben", 4))


async def test_account_deletion_anonymizes_group_stars_and_deletes_private_ones(
    services: Services, topics: list[Room]
) -> None:
    await win_round(topics[0], BEN)
    await play_from(topics[1], BEN)
    await press_delete(topics[0], BEN)
    await finish_deletions(services)
    assert await read_top(topics[0]) == (Winner(1, "👤", 8),)
    async with services.database.reading() as sql:
        chats = await sql.execute(sa.select(leaderboards.c.chat_id).distinct())
        assert len(chats.all()) == 1


@pytest.mark.parametrize("wrong_guesses", [0, 6])
async def test_round_over_suggests_the_daily_puzzle_weekly_until_a_member_has_finished_one(
    services: Services, topics: list[Room], wrong_guesses: int
) -> None:
    hint = redis_keys.daily_hint(topics[0].location.tg_chat_id)
    await win_round(topics[0], ANA)
    await win_round(topics[1], ANA)
    assert 6 * DAY_MS < await services.redis.pttl(hint) <= 7 * DAY_MS
    await services.redis.delete(hint)
    await join_group(services, topics[1].location, BEN)
    await win_round(topics[0], ANA)
    await services.redis.delete(hint)
    await play_from(topics[1], BEN, wrong_guesses)
    await win_round(topics[0], ANA)
    await win_round(Room(services, -2), ANA)
    await win_round(Room(services, ANA.tg_user_id, is_private=True), ANA)
    suggestions = [over.suggests_daily for over in await topics[0].messages(RoundOver)]
    assert suggestions == [True, False, True, False, True, False]


async def test_profile_shows_the_stars_and_rank_of_this_week(
    topics: list[Room], calendar: Calendar
) -> None:
    async def read_week(account: Account) -> tuple[int, int]:
        await topics[1].post("/me", account)
        *_, profile = await topics[1].messages(Profile)
        return profile.week_stars, profile.week_rank

    await play_from(topics[0], ANA, wrong_guesses=3)
    await play_from(topics[0], BEN)
    assert [await read_week(each) for each in (BEN, ANA, MIRA)] == [(5, 1), (3, 2), (0, 0)]
    calendar.go_to(1, "00:00")
    assert await read_week(BEN) == (0, 0)
