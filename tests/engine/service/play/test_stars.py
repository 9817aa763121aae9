"""A win earns three stars, or none after 50 wrong guesses of the winner."""

from dataclasses import replace
from itertools import permutations

import pytest
from sqlalchemy import delete, update

from bot.texts.render import Renderer
from engine import redis_keys
from engine.game.messages import Leaderboard, Profile, RoundOver
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.core.requests import Outcome
from engine.service.play.miniapp_views import read_room_view
from engine.service.workers.scoring import score_guesses
from engine.store.bans import hash_account
from engine.store.tables import guesses, rounds
from testbed.room import ANA, BEN, MIRA, Room, score_all
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.samples import OVER
from tests.support.services import PassTime


@pytest.fixture
async def room(services: Services) -> Room:
    room = Room(services)
    await room.post("/newgame easy")
    return room


async def miss(room: Room, account: Account, count: int) -> None:
    for number in range(count):
        await room.post(await room.wrong(number), account)
        if number == 20:  # a player may have only 50 guesses waiting
            await score_all(room.services)


async def win(room: Room, account: Account) -> str:
    """Send the code, score all guesses, and return the round-over message."""
    await room.post(await room.secret(), account)
    await score_all(room.services)
    (over,) = await room.messages(RoundOver)
    return Renderer().render(over)


async def read_stars(room: Room) -> dict[str, int]:
    await room.post("/top")
    (top,) = await room.messages(Leaderboard)
    assert top.this_week == top.all_time
    return {winner.name: winner.stars for winner in top.all_time}


@pytest.mark.parametrize(("misses", "stars"), [(0, 3), (10, 3), (49, 3), (50, 0)])
@pytest.mark.parametrize("is_queued", [False, True])
async def test_only_fifty_own_wrong_guesses_cost_the_stars(
    room: Room, misses: int, stars: int, *, is_queued: bool
) -> None:
    await miss(room, BEN, 12)
    await miss(room, ANA, misses)
    if not is_queued:
        await score_all(room.services)
    ending = await win(room, ANA)
    assert (await read_stars(room)).get("Ana", 0) == (await room.round()).stars == stars
    assert ("No stars" in ending) == (stars == 0)


async def test_win_without_stars_counts_as_a_win_but_not_for_the_leaderboard(room: Room) -> None:
    await miss(room, BEN, 1)
    await miss(room, ANA, 55)
    ending = await win(room, ANA)
    assert "No stars after 55 wrong guesses" in ending
    assert "🥇" not in ending
    assert await read_stars(room) == {}
    await room.post("/me")
    (profile,) = await room.messages(Profile)
    assert profile.wins == 1


@pytest.mark.parametrize("misses", [0, 50])
async def test_solo_winner_is_told_that_stars_need_a_rival(room: Room, misses: int) -> None:
    await miss(room, ANA, misses)
    ending = await win(room, ANA)
    assert "No stars: nobody else played." in ending
    assert "wrong guesses" not in ending


@pytest.mark.parametrize(("misses", "stars"), [(9, 3), (10, 2), (29, 1), (30, 0)])
async def test_win_stored_with_the_earlier_penalty_keeps_its_stars(
    room: Room, misses: int, stars: int
) -> None:
    """0.22.0 stored every count of wrong guesses, and took a star for every ten."""
    await miss(room, BEN, 1)
    await win(room, ANA)
    async with room.services.database.transaction() as sql:
        await sql.execute(update(rounds).values(winner_misses=misses))
    view = await read_room_view(room.services, (await room.round()).room_id)
    assert view.round is not None
    assert (view.round.stars, view.round.costly_misses) == (stars, 0 if stars else misses)
    unsent_ending = Renderer().render(replace(OVER, costly_misses=misses))
    assert ("No stars after 30 wrong guesses" in unsent_ending) == (stars == 0)


async def test_guesses_after_the_code_cost_nothing_even_if_they_overtake_it(room: Room) -> None:
    await miss(room, BEN, 1)
    await miss(room, ANA, 49)
    await score_all(room.services)
    await room.post(await room.secret(), ANA)
    await miss(room, ANA, 5)
    lanes = room.services.guesses.of((await room.round()).room_id)
    code, *later = await lanes.claim(10, 30_000)
    await score_guesses(room.services, later)
    await score_guesses(room.services, [code])
    assert (await room.round()).guess_count == 56
    assert await read_stars(room) == {"Ana": 3}


async def test_guesses_that_retention_has_deleted_still_cost_stars(room: Room) -> None:
    await miss(room, BEN, 1)
    await miss(room, ANA, 50)
    await score_all(room.services)
    async with room.services.database.transaction() as sql:
        await sql.execute(delete(guesses))
    await win(room, ANA)
    assert await read_stars(room) == {}


async def list_wrong(room: Room, count: int) -> list[str]:
    """Return distinct wrong guesses."""
    round_ = await room.round()
    rows = [row for row in permutations(round_.keyboard, 4) if row != round_.secret]
    return ["".join(round_.theme.emoji_of(row)) for row in rows[:count]]


async def fill_room(room: Room) -> None:
    """Let two other players use up a tiny cap and its reserve."""
    room_id = (await room.round()).room_id
    await room.services.guesses.of(room_id).cap(room_id, 1, 50)
    await miss(room, BEN, 1)
    await miss(room, MIRA, 1)


async def send_refused(room: Room, texts: list[str]) -> None:
    for text in texts:
        assert await room.post(text, ANA) is Outcome.REJECTED


@pytest.mark.parametrize(("scored", "refused", "stars"), [(0, 50, 0), (9, 40, 3), (10, 40, 0)])
async def test_wrong_guesses_that_a_full_room_refused_cost_the_stars_too(
    room: Room, scored: int, refused: int, stars: int
) -> None:
    wrong = await list_wrong(room, scored + refused)
    for text in wrong[:scored]:
        await room.post(text, ANA)
    await score_all(room.services)
    await fill_room(room)
    await send_refused(room, wrong[scored:])
    ending = await win(room, ANA)
    assert (await read_stars(room)).get("Ana", 0) == stars
    assert ("No stars after 50 wrong guesses" in ending) == (stars == 0)


async def test_guess_that_is_sent_again_after_refusals_counts_once(room: Room) -> None:
    wrong = await list_wrong(room, 26)
    await fill_room(room)
    await send_refused(room, wrong * 2)
    for text in wrong:
        await score_all(room.services)
        assert await room.post(text, ANA) is Outcome.ACCEPTED
    await win(room, ANA)
    assert await read_stars(room) == {"Ana": 3}


async def test_refusals_of_others_and_after_the_code_cost_nothing(
    room: Room, pass_time: PassTime
) -> None:
    wrong = await list_wrong(room, 51)
    await fill_room(room)
    for text in wrong:
        await room.post(text, BEN)
    await room.post(await room.secret(), ANA)
    pass_time(1)
    await send_refused(room, wrong)
    key = redis_keys.refused_guesses((await room.round()).room_id, hash_account(ANA.tg_user_id))
    assert await room.services.redis.zcard(key) == 50
    await score_all(room.services)
    assert await read_stars(room) == {"Ana": 3}


@pytest.mark.parametrize("refused_now", [0, 1])
async def test_refusals_of_an_earlier_round_cost_nothing_and_make_room(
    room: Room, refused_now: int
) -> None:
    for count in (50, refused_now):
        wrong = await list_wrong(room, count)
        await fill_room(room)
        await send_refused(room, wrong)
        await room.post(await room.secret(), ANA)
        await score_all(room.services)
        await room.post("/newgame")
    assert await read_stars(room) == {"Ana": 3}
    key = redis_keys.refused_guesses((await room.round()).room_id, hash_account(ANA.tg_user_id))
    assert await room.services.redis.zcard(key) == (refused_now or 50)


async def test_refusals_leave_no_user_id_in_redis_after_a_deletion(room: Room) -> None:
    zelda = Account(987_654_321, "Zelda")
    await fill_room(room)
    assert await room.post(await room.wrong(), zelda) is Outcome.REJECTED
    assert await room.services.redis.keys("*:misses:*")
    await press_delete(room, zelda)
    await finish_deletions(room.services)
    assert await room.services.redis.keys(f"*{zelda.tg_user_id}*") == []
