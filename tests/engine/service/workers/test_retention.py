"""A chat stores a bounded number of guesses and rounds, and its totals don't change."""

from copy import replace
from itertools import batched, cycle, islice

import pytest
from sqlalchemy import select

from engine.game.messages import Leaderboard, Profile, RoundOver, Winner
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.workers import retention
from engine.service.workers.maintenance import Maintenance
from engine.store.tables import guesses, outbox_messages, rooms, rounds, standings
from testbed.room import ANA, BEN, Room, score_all
from tests.support.databases import on_both
from tests.support.services import count_rows

pytestmark = on_both


@pytest.fixture(autouse=True)
def small_quotas(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retention, "MAX_GUESSES", 100)
    monkeypatch.setattr(retention, "_PAUSE_S", 0.001)


async def trim(services: Services) -> None:
    maintenance = Maintenance(services)
    while await maintenance.delete_old_guesses():
        pass


async def flood(room: Room, count: int, account: Account = BEN) -> None:
    texts = islice(cycle([await room.wrong(number) for number in range(7)]), count)
    for batch in batched(texts, 15, strict=False):
        await room.post_guesses(batch, account)
        assert await score_all(room.services) == len(batch)


async def list_job_ids(services: Services) -> list[str]:
    async with services.database.reading() as sql:
        return list((await sql.execute(select(guesses.c.job_id).order_by("seq"))).scalars())


async def test_oldest_guesses_of_all_topics_go_first_and_other_chats_keep_theirs(
    services: Services,
) -> None:
    quiet = Room(services, -2000)
    first = Room(services, thread_id=1, has_topics=True)
    second = Room(services, thread_id=2, has_topics=True)
    for room in (quiet, first, second):
        await room.post("/newgame")
    await flood(quiet, 100)
    for room in (second, first, second):
        await flood(room, 45)
    for room in (first, second):
        await room.post("/endgame")
    before = await list_job_ids(services)
    await trim(services)
    assert await list_job_ids(services) == before[:100] + before[-100:]


@pytest.mark.slow
async def test_rooms_of_abandoned_topics_are_deleted_after_their_rounds(
    services: Services, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retention, "MAX_ROUNDS", 10)
    for thread_id in range(1, 16):
        topic = Room(services, thread_id=thread_id, has_topics=True)
        await topic.post("/newgame")
        await topic.post(await topic.secret())
        await score_all(services)
        async with services.database.transaction() as sql:
            await sql.execute(outbox_messages.delete())  # as if they were delivered
        await trim(services)
    assert await count_rows(services, rooms) <= 12


@pytest.mark.slow
async def test_trimmed_open_round_keeps_its_board_and_totals_and_can_be_won(room: Room) -> None:
    await room.post("/newgame")
    await flood(room, 130)
    board = await room.board()
    await trim(room.services)
    assert 100 <= await count_rows(room.services, guesses) <= 105
    assert replace(await room.board(), remaining_ms=board.remaining_ms) == board

    await room.post(await room.secret(), ANA)
    await score_all(room.services)
    await trim(room.services)
    (over,) = await room.messages(RoundOver)
    assert (over.winner, over.guesses) == ("Ana", 131)
    assert [(each.name, each.guesses) for each in over.players] == [("Ana", 1), ("Ben", 130)]


async def test_late_guesses_count_towards_the_quota(room: Room) -> None:
    await room.post("/newgame")
    await room.post(await room.secret(), BEN)
    for number in range(5):
        await room.post_guesses([await room.wrong()] * 26, Account(10 + number, "Late"))
    await score_all(room.services)
    assert await count_rows(room.services, guesses) == 131
    await trim(room.services)
    assert await count_rows(room.services, guesses) == 100


@pytest.mark.slow
async def test_daily_puzzle_keeps_its_attempts(services: Services) -> None:
    private = Room(services, ANA.tg_user_id, is_private=True)
    await private.post("/today")
    await flood(private, 2, ANA)
    attempts = await list_job_ids(services)
    await private.post("/newgame")
    await flood(private, 130, ANA)
    await private.post("/endgame")
    await trim(services)
    kept = await list_job_ids(services)
    assert (kept[:2], len(kept)) == (attempts, 102)


async def test_running_task_notices_a_chat_that_exceeds_its_quota_later(room: Room) -> None:
    maintenance = Maintenance(room.services)
    await room.post("/newgame")
    await flood(room, 100)
    await maintenance.delete_old_guesses()
    await flood(room, 9)
    await room.post("/endgame")
    await maintenance.delete_old_guesses()
    assert await count_rows(room.services, guesses) == 100


@pytest.mark.slow
@pytest.mark.parametrize(("quota", "limit"), [("MAX_ROUNDS", 10), ("MAX_STANDINGS", 20)])
async def test_oldest_rounds_are_deleted_without_changing_wins_or_stars(
    room: Room, monkeypatch: pytest.MonkeyPatch, quota: str, limit: int
) -> None:
    monkeypatch.setattr(retention, quota, limit)
    for _ in range(11):
        await room.post("/newgame")
        await room.post(await room.wrong(), BEN)
        await room.post(await room.secret(), ANA)
        await score_all(room.services)
    await trim(room.services)
    assert await count_rows(room.services, rounds) == 10
    assert await count_rows(room.services, standings) == 20

    await room.post("/top")
    await room.post("/me")
    await room.post("/newgame")
    assert (await room.messages(Leaderboard))[0].all_time == (Winner(1, "Ana", 33),)
    assert (await room.messages(Profile))[0].wins == 11
    assert (await room.round()).number == 12


@pytest.mark.slow
async def test_daily_puzzles_and_open_rounds_outlive_newer_rounds(
    services: Services, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retention, "MAX_ROUNDS", 20)
    private = Room(services, ANA.tg_user_id, is_private=True)
    await private.post("/today")
    topic = Room(services, -1, thread_id=7)
    await topic.post("/newgame")
    kept_ids = {(await private.round()).id, (await topic.round()).id}
    for room in (private, Room(services, -1, thread_id=8)):
        for _ in range(22):
            await room.post("/newgame")
            await room.post("/endgame")
    await trim(services)
    async with services.database.reading() as sql:
        round_ids = set((await sql.execute(select(rounds.c.id))).scalars())
    assert kept_ids <= round_ids
    assert len(round_ids) <= 44, "each chat has lost one of its 23 rounds"
