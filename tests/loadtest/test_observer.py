"""The exactly-once check works although Redis and the database forget a room's oldest guesses."""

import time

import pytest
from sqlalchemy import delete, update

from bot.runtime import queues
from engine.game.model import Account
from engine.lanes import State
from engine.service.core.context import Services
from engine.store.tables import guesses, rounds
from loadtest import observer
from loadtest.measurements import Audit, Depth, Sample
from loadtest.observer import Observer
from testbed.room import Room, score_all
from tests.support.services import queue_updates


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queues, "_MAX_DEDUP_KEYS", 3)
    monkeypatch.setattr(observer, "_COLLECT_EVERY", 5)
    monkeypatch.setattr(observer, "TIMEOUT_S", 0.1)


async def flood(room: Room) -> Observer:
    services = room.services
    await room.post("/newgame")
    watcher = Observer(services.redis, services.guesses, services.updates, services.database)
    await watcher.find_rooms([room.location.tg_chat_id], [])
    for number in range(10):
        await room.post(await room.wrong(number))
    return watcher


async def test_audit_counts_guesses_whose_keys_and_rows_were_deleted(
    services: Services, room: Room
) -> None:
    watcher = await flood(room)
    await score_all(services)
    await watcher.complete_sample(Sample(0))
    async with services.database.transaction() as sql:
        await sql.execute(delete(guesses))
    assert await services.guesses.queues[0].inspector.count_evicted_keys() == 7
    assert await watcher.audit() == Audit(10, 0, 0)


async def test_backlog_of_guesses_excludes_updates_that_will_not_be_scored(
    services: Services, room: Room
) -> None:
    watcher = await flood(room)
    await queue_updates(services, room.location.tg_chat_id, 7)
    depth = await watcher.complete_depth(Depth(0, at_telegram=2))
    assert (depth.queued, depth.updates, depth.total) == (10, 7, 19)


async def test_watching_by_name_times_only_the_matching_players(
    services: Services, room: Room
) -> None:
    watcher = await flood(room)
    await room.post(await room.wrong(), Account(77, "Ordinary 1"))
    await score_all(services)
    await watcher.watch_scoring("Ordinary")
    watched_s = time.perf_counter()
    times_s = await watcher.read_scoring_times()
    assert [time_s < watched_s for time_s in times_s.values()] == [False] * 10 + [True]


async def test_audit_finds_a_lost_guess_whose_key_was_deleted(
    services: Services, room: Room
) -> None:
    watcher = await flood(room)
    lanes = services.guesses.queues[0]
    (oldest,) = await lanes.inspector.browse(State.WAITING, (await room.round()).room_id, 1)
    await lanes.drain_by_id([oldest.id])
    await score_all(services)
    assert await watcher.audit() == Audit(10, 1, 0)


async def test_audit_finds_a_guess_that_was_counted_twice(services: Services, room: Room) -> None:
    watcher = await flood(room)
    await score_all(services)
    async with services.database.transaction() as sql:
        await sql.execute(update(rounds).values(guess_count=11))
    assert await watcher.audit() == Audit(10, 0, 1)
