"""Operators see how many updates each room sends, and how many of them are dropped."""

import json

import pytest

from bot.telegram.inbound.receiving.shedding import Shedder
from bot.telegram.inbound.routing.blocklist import Blocklist
from engine.game.model import ChatLocation
from engine.game.operations import RoomFilter
from engine.ids import UPDATE
from engine.lanes import NO_CAP, Submission
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.core.queues.updates import group_of_chat
from engine.service.core.telemetry.heartbeat import Heartbeat
from engine.service.core.telemetry.metrics import Metrics
from engine.service.core.telemetry.traffic import MAX_REPORTED, TrafficMeter, sum_traffic
from engine.service.operators.blocks import set_block
from engine.service.operators.overview import Overview, StrayTraffic, read_overview
from engine.service.operators.status import Rates, RoomState, read_history
from testbed.fake_telegram import Chat, User
from testbed.room import OLGA, Room
from tests.bot.telegram.inbound.entry import (
    build_crowd_updates,
    build_press,
    build_updates,
    handle_all,
    open_inbox,
)
from tests.support.databases import on_both
from tests.support.services import open_room, queue_updates

SCALE = 6
"""Converts the updates of a ten-second window to a rate per minute."""


@pytest.fixture(autouse=True)
def _no_background_beats(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, they would move a test's updates out of the window."""
    monkeypatch.setattr("engine.service.core.telemetry.heartbeat.BEAT_S", 3_600)


def build_message(tg_chat_id: int, thread_id: int = 0, update_id: int = 1) -> dict[str, object]:
    topic = {"message_thread_id": thread_id, "is_topic_message": True} if thread_id else {}
    return {"update_id": update_id, "message": {"chat": {"id": tg_chat_id}, **topic}}


async def read(services: Services, limit: int = 20, search: str = "") -> Overview:
    await services.heartbeat.beat()
    return await read_overview(services, RoomFilter(search), limit)


@pytest.mark.slow
async def test_each_kind_of_rejection_counts_once_and_ranks_its_room_first(
    services: Services, group: Chat, ben: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "engine.service.core.telemetry.traffic._WINDOW_MS", 60_000
    )  # it may take over 10 s
    room = Room(services, group.id)
    await room.post("/newgame")
    await room.post("/pause")
    await open_room(services, -2, guesses=1)
    updates = build_crowd_updates(group, await room.wrong(), people=100, each=6)
    updates += build_crowd_updates(group, "/newgame", people=1, each=200)
    updates += build_updates(group, ben, "hello")
    old_round = "0" * 11
    updates += [
        await build_press(group, ben, data) for data in (f"t{old_round}:1", f"g{old_round}", "?")
    ]
    async with open_inbox(services, group.telegram) as inbox:
        await inbox.store(updates)
        await handle_all(services, inbox)
    first, second = (await read(services)).rooms
    assert (first.tg_chat_id, first.traffic) == (group.id, Rates(804, 803))
    assert second.guesses.waiting == 1


async def test_traffic_of_a_blocked_forum_is_shown_by_topic_across_processes(
    services: Services,
) -> None:
    topic, room_id = await open_room(services, -1, thread_id=7)
    await open_room(services, -1, thread_id=8)
    await set_block(services, OLGA, topic.location, is_blocked=True)
    blocklist = Blocklist(services)
    await blocklist.refresh()
    blocklist.drop_blocked([build_message(-1, 7)] * 10)
    blocklist.drop_blocked([build_message(-1, thread_id) for thread_id in range(100, 130)])
    other = Metrics()
    other.traffic.count_unread([build_message(-1, 7)] * 5)
    await Heartbeat(services.redis, services.clock, other, "bot").lease_node()
    overview = await read(services)
    assert [each.traffic for each in overview.rooms] == [Rates(90, 90), Rates(0, 0)]
    assert overview.rooms[0].id == room_id
    stray = StrayTraffic(-1, Rates(180, 180), room_id, "Chat 1", is_blocked=True)
    assert overview.traffic_without_room == [stray]


@pytest.mark.slow
async def test_room_without_a_backlog_is_idle_only_if_it_sends_nothing(
    services: Services, group: Chat
) -> None:
    await Room(services, group.id).post("/newgame")
    assert (await read(services)).rooms[0].state is RoomState.IDLE
    async with open_inbox(services, group.telegram) as inbox:
        for count, state in ((1, RoomState.SERVED), (200, RoomState.MANY_UPDATES)):
            await inbox.store(build_crowd_updates(group, "/help", people=1, each=count))
            await handle_all(services, inbox)
            (room,) = (await read(services)).rooms
            assert (room.waiting, room.state) == (0, state)


def test_shed_updates_are_counted() -> None:
    metrics = Metrics()
    shedder = Shedder(metrics)
    kept = 0
    for poll in range(60):
        press = {"from": {"id": 1}, "message": {"chat": {"id": -1}}}
        updates = [{"update_id": 100 * poll + n, "callback_query": press} for n in range(100)]
        kept += len(shedder.shed(updates, 100 * poll))
    assert metrics.traffic.dropped[-1, 0] == metrics.traffic.updates[-1, 0] == 6_000 - kept > 0


def test_rate_follows_a_flood_within_two_heartbeats_and_few_rooms_are_reported() -> None:
    meter = TrafficMeter()
    rates = []
    for beat, count in enumerate([0, 300, 300, 0, 0], start=1):
        meter.count_received([build_message(-1)] * count)
        rates.append(sum_traffic(meter.advance(5_000 * beat)).updates[-1, 0])
    assert rates == [0, 1_800, 3_600, 1_800, 0]

    meter.count_received(build_message(-1, thread_id) for thread_id in range(2, 50_000))
    meter.count_received(
        [build_message(-2)] * 2 + [{}, {"message": None}, {"message": {"chat": 1}}]
    )
    rows = meter.advance(30_000)
    assert len(rows) <= MAX_REPORTED
    assert sum_traffic(rows).updates.most_common(1) == [((-2, 0), 12)]


async def queue_presses(services: Services, tg_chat_id: int, thread_id: int, count: int) -> None:
    payload = json.dumps({"callback_query": build_message(tg_chat_id, thread_id)}).encode()
    group = group_of_chat(tg_chat_id)
    jobs = [Submission(group, services.ids.mint(UPDATE), payload) for _ in range(count)]
    await services.updates.enqueue_many(jobs, lane_cap=NO_CAP)


@pytest.mark.slow
@on_both
@pytest.mark.parametrize("count", [40, 4_000])
async def test_queued_updates_are_counted_for_their_own_topic(
    services: Services, count: int
) -> None:
    await open_room(services, -1, thread_id=7)
    _, room_id = await open_room(services, -1, thread_id=8)
    for number in range(2, 6):
        await open_room(services, -number)
    await queue_presses(services, -1, thread_id=9, count=count // 4)
    await queue_presses(services, -1, thread_id=8, count=count)
    overview = await read(services, limit=2)
    first, second = overview.rooms
    assert (first.id, first.updates.waiting, second.updates.waiting) == (room_id, count, 0)
    assert overview.updates_without_room == count // 4


async def test_topics_of_a_private_chat_have_their_own_updates(services: Services) -> None:
    for thread_id in (0, 7):
        await register_room(services, ChatLocation(55, thread_id, is_private=True))
    await queue_presses(services, 55, thread_id=7, count=40)
    rooms = (await read(services)).rooms
    assert {room.thread_id: room.updates.waiting for room in rooms} == {0: 0, 7: 40}


@on_both
async def test_block_stays_in_the_history_when_unused_topics_are_deleted(
    services: Services,
) -> None:
    _, room_id = await open_room(services, -1, thread_id=7)
    unused = await register_room(services, ChatLocation(-1, 9, has_topics=True))
    for is_blocked in (True, False):
        await set_block(services, OLGA, unused.location, is_blocked=is_blocked)
    await open_room(services, -1, thread_id=10)
    assert len(await read_history(services, 10, room_id)) == 2


async def test_busy_rooms_hide_neither_a_backlog_nor_the_busiest_match(services: Services) -> None:
    _, backlogged_id = await open_room(services, -1)
    await queue_updates(services, -1, 500)
    for number in range(2, 12):
        await open_room(services, -number, "Odd" if number % 2 else "Even")
        services.metrics.traffic.count_received([build_message(-number)] * (20 - number))
    *busiest, last = (await read(services, limit=4)).rooms
    assert ([room.tg_chat_id for room in busiest], last.id) == ([-2, -3, -4], backlogged_id)
    (found,) = (await read(services, limit=1, search="Odd")).rooms
    assert found.tg_chat_id == -3
