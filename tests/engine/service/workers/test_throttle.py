"""A room that fills a lowered ceiling gets one batch per throttle interval."""

import pytest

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
