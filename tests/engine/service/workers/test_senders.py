"""The score worker saves new and renamed players, unless they have deleted their data."""

from contextlib import suppress

import pytest

from engine.game.messages import RoundOver
from engine.game.model import NO_NAME, Account
from engine.lanes import Lanes, State
from engine.service.admin import bans
from engine.service.core import deleted, newcomers
from engine.service.core.directory import read_player, read_player_name, read_room_at
from engine.service.operators.status import list_waiting_players, read_dead_by_room
from engine.service.workers.scoring import score_guesses
from testbed.room import BEN, Room, score_all
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.databases import on_both
from tests.support.services import PassTime


@on_both
async def test_first_guesses_and_later_ones_belong_to_one_player_with_the_newest_name(
    room: Room,
) -> None:
    await room.post("/newgame")
    for name in ("Ben", "Benny"):
        for _ in range(2):
            await room.post(await room.wrong(), Account(BEN.tg_user_id, name))
        (waiting,) = await list_waiting_players(room.services, (await room.round()).room_id)
        assert (waiting.name, waiting.waiting) == (name, 2)
        await score_all(room.services)
    round_ = await room.round()
    assert (round_.guess_count, round_.player_count) == (4, 1)
    player_id = await read_player(room.services, BEN.tg_user_id)
    assert player_id is not None
    assert await read_player_name(room.services, player_id) == "Benny"


async def test_waiting_guess_of_a_deleted_newcomer_counts_without_a_name(
    room: Room, pass_time: PassTime
) -> None:
    services = room.services
    await room.post("/newgame")
    await room.post(await room.secret(), BEN)
    pass_time(1)
    await press_delete(room, BEN)
    await finish_deletions(services)
    room_id = (await room.round()).room_id
    (job,) = await services.guesses.of(room_id).inspector.browse(State.WAITING, room_id)
    assert job.lane != newcomers.lane_of(BEN.tg_user_id)
    await score_all(services)
    assert [over.winner for over in await room.messages(RoundOver)] == [NO_NAME]
    assert await read_player(services, BEN.tg_user_id) is None


@on_both
async def test_claimed_guesses_do_not_save_a_deleted_player_again(
    room: Room, pass_time: PassTime
) -> None:
    services = room.services
    await room.post("/newgame", Account(9, "Former name"))
    accounts = (BEN, Account(9, "New name"))
    for account in accounts:
        await room.post(await room.wrong(), account)
    jobs = await services.guesses.queues[0].claim(2, 30_000)
    pass_time(1)
    for account in accounts:
        await press_delete(room, account)
    await score_guesses(services, jobs)
    for account in accounts:
        assert await read_player(services, account.tg_user_id) is None


async def test_deletion_removes_the_dead_letter_of_a_newcomer(room: Room) -> None:
    await room.post("/newgame")
    await room.post(await room.wrong(), BEN)
    (lanes,) = room.services.guesses.queues
    while jobs := await lanes.claim(1, 30_000):
        await lanes.retry(jobs[0], "failed", delay_ms=0)
    assert await read_dead_by_room(room.services)
    await press_delete(room, BEN)
    assert not await read_dead_by_room(room.services)


@pytest.mark.parametrize("cause", ["outage", "released"])
async def test_deleted_newcomer_is_not_recreated_after_a_long_pause(
    room: Room, pass_time: PassTime, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    services = room.services
    await room.post("/newgame")
    account = Account(77, "Zebulon")
    (lanes,) = services.guesses.queues
    await room.post(await room.wrong(), account)
    claimed = await lanes.claim(1, 30_000) if cause == "released" else []
    await room.post("/pause")
    pass_time(1)

    async def fail(*_: object) -> None:
        raise ConnectionError

    with monkeypatch.context() as patch, suppress(ConnectionError):
        if cause == "outage":  # or a crash, just after the commit
            patch.setattr(Lanes, "reassign", fail)
        await press_delete(room, account)
    await lanes.release(claimed)  # as after a worker's crash
    await finish_deletions(services)
    await services.redis.delete(deleted._build_key(77))  # it expires after an hour
    await room.post("/resume")
    await score_all(services)
    assert await read_player(services, 77) is None


async def test_departure_of_a_newcomer_is_recorded_while_a_worker_holds_their_guess(
    room: Room,
) -> None:
    services = room.services
    await room.post("/newgame")
    await room.post(await room.wrong(), Account(77, "Zebulon"))
    (lanes,) = services.guesses.queues
    jobs = await lanes.claim(1, 30_000)
    await bans.record_departure(services, room.location.tg_chat_id, 77)
    await score_guesses(services, jobs)
    stored = await read_room_at(services, room.location)
    assert stored is not None
    assert not await bans.has_played_and_stayed(services, stored.chat_id, 77)
