"""The first correct guess wins, although the guess queue serves players round-robin."""

from unittest.mock import patch

import pytest

from engine.game.messages import GuessResult, RoundOver
from engine.lanes import Lanes, Record, State
from engine.service.core.context import Services
from engine.service.workers.scoring import score_guesses
from testbed.room import ANA, BEN, MIRA, Room, score_all
from testbed.waiting import wait_until
from tests.support.databases import on_both


async def copy_behind_backlog(room: Room, ceiling: int) -> tuple[Lanes, Record]:
    """Queue Ana's wrong guesses and code, then Ben's copy. Return the queue and her last job."""
    await room.post("/newgame")
    room_id = (await room.round()).room_id
    lanes = room.services.guesses.of(room_id)
    await lanes.limit(room_id, ceiling)
    for number in range(6):
        await room.post(await room.wrong(number), ANA)
    await room.post(await room.secret(), ANA)
    *_, correct = await lanes.inspector.browse(State.WAITING, room_id)
    await room.post(await room.secret(), BEN)
    return lanes, correct


async def find_winner(room: Room) -> str | None:
    async def is_over() -> bool:
        await score_all(room.services)
        return await room.is_over()

    await wait_until(is_over, "the round is over")
    (over,) = await room.messages(RoundOver)
    return over.winner


async def list_late_players(room: Room) -> list[str]:
    results = await room.messages(GuessResult)
    unpacked = [each for result in results for each in (*result.earlier, result)]
    return [each.guess.name for each in unpacked if each.outcome == "late"]


@on_both
@pytest.mark.parametrize("ceiling", [1, 2, 48])
async def test_copier_loses_to_a_guess_that_waits_behind_its_players_backlog(
    room: Room, ceiling: int
) -> None:
    lanes, correct = await copy_behind_backlog(room, ceiling)
    assert await find_winner(room) == "Ana"

    async def is_empty() -> bool:
        await score_all(room.services)
        return not (await lanes.inspector.depth(correct.group)).total

    await wait_until(is_empty, "all jobs are done")
    assert (await room.round()).guess_count == 7
    assert await list_late_players(room) == ["Ben"]


async def test_earlier_guesses_of_others_count_and_later_ones_do_not(room: Room) -> None:
    await room.post("/newgame")
    for number in range(5):
        await room.post(await room.wrong(number), MIRA)
    await room.post(await room.secret(), ANA)
    await room.post(await room.wrong(), MIRA)
    lanes = room.services.guesses.queues[0]
    jobs = await lanes.claim(2, 30_000)
    await score_guesses(room.services, jobs)
    await lanes.complete(jobs)
    await score_all(room.services)
    assert (await room.round()).guess_count == 6
    assert await list_late_players(room) == ["Mira"]


@pytest.mark.slow
@on_both
async def test_simultaneous_wins_share_their_transactions(services: Services) -> None:
    rooms = [Room(services, -number) for number in range(1, 21)]
    for room in rooms:
        await room.post("/newgame")
        await room.post(await room.wrong(), BEN)
        await room.post(await room.secret(), BEN)
        await room.post(await room.secret(), MIRA)
    jobs = await services.guesses.queues[0].claim(96, 30_000)
    database = services.database
    with patch.object(database, "transaction", wraps=database.transaction) as transaction:
        await score_guesses(services, jobs)
    assert transaction.call_count <= 3
    assert [over.winner for over in await rooms[0].messages(RoundOver)] == ["Ben"] * 20


async def test_long_backlog_before_a_win_counts_and_lets_other_rooms_take_turns(room: Room) -> None:
    services = room.services
    await room.post("/newgame")
    room_id = (await room.round()).room_id
    lanes = services.guesses.of(room_id)
    await lanes.limit(room_id, 2)
    await lanes.cap(room_id, 1_000, 1_000)
    wrong = await room.wrong()
    for _ in range(600):
        await room.post(wrong, BEN)
    await room.post(await room.secret(), ANA)
    jobs = await lanes.claim(96, 30_000)
    await score_guesses(services, jobs)
    await lanes.complete(jobs)
    assert (await room.round()).guess_count == 500
    assert await find_winner(room) == "Ana"
    assert (await room.round()).guess_count == 601
    assert await list_late_players(room) == []


async def test_drained_first_guess_does_not_block_the_round(room: Room) -> None:
    lanes, correct = await copy_behind_backlog(room, ceiling=2)
    await lanes.drain_by_id([correct.id])
    assert await find_winner(room) == "Ben"


@pytest.mark.parametrize(("failures", "winner"), [(1, "Ana"), (5, "Ben")])
async def test_failing_first_guess_is_waited_for_until_it_is_dead_lettered(
    room: Room, failures: int, winner: str
) -> None:
    await room.post("/newgame")
    await room.post(await room.secret(), ANA)
    lanes = room.services.guesses.queues[0]
    for attempt in range(1, failures + 1):
        (job,) = await lanes.claim(1, 30_000)
        await lanes.retry(job, "failed", delay_ms=300 if attempt == failures else 0)
    await room.post(await room.secret(), BEN)
    assert await find_winner(room) == winner
