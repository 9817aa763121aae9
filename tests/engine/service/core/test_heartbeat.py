"""Other processes see what a process reports, for as long as it is recent."""

from collections.abc import Callable

from engine import redis_keys
from engine.service.core.context import Services
from engine.service.core.metrics import Rejection
from tests.support.services import report_process


async def test_killed_process_stops_counting_before_its_rejections_and_failures_do(
    services: Services, pass_time: Callable[[int], None]
) -> None:
    services.metrics.count_rejection(Rejection.ROOM_FULL, 3)
    services.metrics.updates.labels("failed").inc()
    await report_process(services, "bot")
    assert await services.redis.ttl(redis_keys.heartbeat(services.ids.node)) > 3_000
    pass_time(120_000)
    processes = await services.read_processes()
    assert (processes.roles, processes.rejections) == ({}, {"room_full": 3})
    pass_time(600_000)
    processes = await services.read_processes()
    assert (processes.rejections, processes.events) == ({}, {"failed"})


async def test_scored_guesses_count_for_twelve_beats(services: Services) -> None:
    for _ in range(15):
        services.metrics.scored_by_room["room"] += 1
        await services.beat()
    assert (await services.read_processes()).scored == {"room": 12}
