"""A room that fills a lowered ceiling gets one batch per throttle interval."""

from dataclasses import replace

import pytest

from bot.runtime.queues import build_guess_queues
from bot.settings import load_settings
from engine.game.operations import RoomFilter
from engine.service.core.context import Services
from engine.service.operators import backlogs
from engine.service.operators.actions import set_plan, set_room_limits
from engine.service.operators.overview import read_overview
from engine.service.operators.status import RoomState
from testbed.room import OLGA, score_all
from testbed.waiting import wait_until
from tests.engine.service.workers.running import working
from tests.support.services import age_jobs, claim, open_room, queue_updates, report_process


@pytest.fixture
def long_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the interval outlast the test, so that only ``age_jobs`` ends it."""
    monkeypatch.setattr("engine.service.workers.scoring._THROTTLE_MS", 600_000)


@pytest.mark.usefixtures("long_interval")
@pytest.mark.parametrize(
    "changes", [{"ceiling": 2}, {"ceiling": 2, "weight": 5}, {"plan": "bronze"}], ids=str
)
async def test_room_that_fills_a_lowered_ceiling_gets_one_batch_per_interval(
    services: Services, changes: dict[str, int | str]
) -> None:
    await set_plan(services, OLGA, "bronze", {"ceiling": 2})
    _, room_id = await open_room(services, -1, guesses=5)
    await set_room_limits(services, OLGA, room_id, changes)
    assert await score_all(services) == 2
    await open_room(services, -2, guesses=3)
    assert await score_all(services) == 3, "other rooms don't wait"
    await age_jobs(services, "cm", 601)
    assert await score_all(services) == 2


@pytest.mark.usefixtures("long_interval")
@pytest.mark.parametrize(("ceiling", "guesses"), [(None, 50), (48, 50), (4, 3)])
async def test_room_is_not_slowed_unless_it_fills_a_lowered_ceiling(
    services: Services, ceiling: int | None, guesses: int
) -> None:
    room, room_id = await open_room(services, -1, guesses=guesses)
    await set_room_limits(services, OLGA, room_id, {"ceiling": ceiling})
    assert await score_all(services) == guesses
    await room.post(await room.wrong())
    assert await score_all(services) == 1


@pytest.mark.usefixtures("long_interval")
async def test_late_guesses_are_not_throttled_but_those_for_the_next_round_are(
    services: Services,
) -> None:
    room, room_id = await open_room(services, -1)
    await set_room_limits(services, OLGA, room_id, {"ceiling": 2})
    await room.post(await room.secret())
    for number in range(9):
        await room.post(await room.wrong(number))
    assert await score_all(services) == 2
    await room.post("/newgame")
    for number in range(6):
        await room.post(await room.wrong(number))
    await age_jobs(services, "cm", 601)
    assert await score_all(services) == 8 + 2


async def test_round_of_a_throttled_room_ends_after_its_queued_guesses(services: Services) -> None:
    room, room_id = await open_room(services, -1, guesses=6)
    await set_room_limits(services, OLGA, room_id, {"ceiling": 1})
    await room.post("/endgame")
    async with working(services):
        await wait_until(room.is_over, "the round is over")
    assert (await room.round()).guess_count == 6


@pytest.mark.usefixtures("long_interval")
async def test_throttled_room_is_reported_at_its_ceiling_and_is_not_late(
    services: Services,
) -> None:
    await report_process(services, "bot worker")
    _, room_id = await open_room(services, -1, guesses=6)
    await set_room_limits(services, OLGA, room_id, {"ceiling": 2})
    await score_all(services)
    await age_jobs(services, "cm", 120)
    overview = await read_overview(services, RoomFilter(), limit=1)
    (room,) = overview.rooms
    assert (room.state, room.is_late, overview.oldest_ms) == (RoomState.AT_CEILING, False, 0)
    stats = await backlogs.read_guess_stats(services, 1)
    assert (stats.longest_wait_ms, backlogs.list_late_groups(stats)) == (0, [])


@pytest.mark.usefixtures("long_interval")
@pytest.mark.parametrize(
    ("changes", "is_late"),
    [
        ({"cap": 50}, True),
        ({"weight": 2}, True),
        ({"ceiling": 2}, False),
        ({"plan": "bronze"}, False),
    ],
    ids=str,
)
async def test_low_default_ceiling_hides_no_backlog_unless_an_operator_lowers_it_further(
    services: Services, changes: dict[str, int | str], *, is_late: bool
) -> None:
    """The operator's process has the standard default, and learns the workers' from Redis."""
    low = load_settings().model_copy(update={"room_ceiling": 4})
    workers = replace(services, guesses=build_guess_queues(services.redis, low, 1))
    await set_plan(workers, OLGA, "bronze", {"ceiling": 2})
    _, room_id = await open_room(workers, -1, guesses=20)
    await set_room_limits(workers, OLGA, room_id, changes)
    await score_all(workers)
    await age_jobs(services, "cm", 41)
    overview = await read_overview(services, RoomFilter(), limit=1)
    assert overview.rooms[0].is_late is is_late
    assert (overview.oldest_ms > backlogs.LATE_MS) is is_late


async def test_stuck_guesses_and_queued_updates_of_a_throttled_room_are_still_late(
    services: Services,
) -> None:
    _, room_id = await open_room(services, -1, guesses=6)
    await set_room_limits(services, OLGA, room_id, {"ceiling": 2})
    await claim(services, lease_ms=600_000)
    await queue_updates(services, -1, 50)
    await age_jobs(services, "cm", 120)
    await age_jobs(services, "cm.updates", 120)
    assert backlogs.list_late_groups(await backlogs.read_guess_stats(services, 1))
    assert backlogs.list_late_groups(await backlogs.read_update_stats(services, 1))
