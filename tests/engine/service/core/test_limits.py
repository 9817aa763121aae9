from collections import Counter
from dataclasses import replace

import pytest

from bot.runtime.queues import build_guess_queues
from bot.settings import Settings
from engine.game.model import Limits
from engine.ids import JOB
from engine.lanes import NO_CAP, Submission
from engine.service.core.context import Services
from engine.service.core.queues.limits import SCORING_BATCH, find_effective_limits
from engine.service.operators.actions import set_plan, set_room_limits
from engine.service.workers.maintenance import Maintenance
from testbed.room import OLGA
from tests.support.services import open_room


@pytest.mark.parametrize(("default", "expected"), [(10, 30), (50, 96), (96, 96), (500, 96)])
def test_default_ceiling_scales_with_weight_up_to_batch_size(default: int, expected: int) -> None:
    sources = {"room": Limits(weight=3), "default": Limits(weight=1, ceiling=default)}
    assert find_effective_limits(sources)["ceiling"].value == expected


@pytest.mark.parametrize(
    ("limits", "ceiling"),
    [
        ({}, 48),
        ({"weight": 1}, 48),
        ({"weight": 2}, 96),
        ({"weight": 1, "ceiling": 96}, 96),
        ({"plan": "gold"}, 70),
    ],
)
async def test_new_default_ceiling_applies_unless_the_room_or_plan_has_its_own(
    services: Services, limits: dict[str, int | str], ceiling: int
) -> None:
    old_settings = Settings.model_construct(room_ceiling=96)
    old = replace(services, guesses=build_guess_queues(services.redis, old_settings, 1))
    _, room_id = await open_room(old, -1)
    await set_plan(old, OLGA, "gold", {"ceiling": 70})
    await set_room_limits(old, OLGA, room_id, {"cap": 900, **limits})
    await Maintenance(old).restore_messages_and_limits()

    await Maintenance(services).restore_messages_and_limits()
    (group,) = (await services.guesses.stats(0, [room_id])).deepest
    assert group.ceiling == ceiling


async def test_weights_decide_the_shares_under_the_default_ceiling(services: Services) -> None:
    (lanes,) = services.guesses.queues
    weights: dict[str, int] = {}
    for weight in (8, 3, 1):
        _, room_id = await open_room(services, -weight)
        await set_room_limits(services, OLGA, room_id, {"weight": weight})
        jobs = [Submission(room_id, services.ids.mint(JOB), b"") for _ in range(1_500)]
        await lanes.enqueue_many(jobs, lane_cap=NO_CAP)
        weights[room_id] = weight
    served = Counter[int]()
    for _ in range(20):
        claimed = await lanes.claim(SCORING_BATCH, 60_000)
        served.update(weights[job.group] for job in claimed)
        await lanes.complete(claimed)
    assert served == {weight: 120 * weight for weight in (8, 3, 1)}
