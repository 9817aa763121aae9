"""Heartbeat data is visible to other processes until it expires."""

import json
from collections.abc import Callable

from engine import redis_keys
from engine.service.core.context import Services
from engine.service.core.telemetry.heartbeat import HeartbeatRecord, Processes
from engine.service.core.telemetry.metrics import ExceededLimit, RoomLoad
from tests.support.services import report_process


async def test_error_counts_of_crashed_process_outlive_its_liveness(
    services: Services, pass_time: Callable[[int], None]
) -> None:
    services.metrics.count_rejection(ExceededLimit.ROOM_FULL, 3)
    services.metrics.updates.labels("failed").inc()
    await report_process(services, "bot")
    assert await services.redis.ttl(redis_keys.heartbeat(services.ids.node)) > 3_000
    pass_time(120_000)
    processes = await services.heartbeat.read_processes()
    assert (processes.roles, processes.rejections) == ({}, {"room_full": 3})
    pass_time(600_000)
    processes = await services.heartbeat.read_processes()
    assert (processes.rejections, processes.events) == ({}, {"failed"})


async def test_scored_guess_count_covers_last_twelve_heartbeats(services: Services) -> None:
    for _ in range(15):
        services.metrics.scored_by_room["room"] += 1
        services.metrics.scoring_latency.record(RoomLoad.QUIET, 1_234)
        await services.heartbeat.beat()
    processes = await services.heartbeat.read_processes()
    assert processes.scored == {"room": 12}
    assert processes.scoring_latency[RoomLoad.QUIET] == {1_200: 12}


async def test_heartbeats_from_older_and_newer_versions_are_readable(services: Services) -> None:
    record = {
        "roles": ["worker"],
        "written_ms": services.clock.now_ms(),
        "scoring_latency": {"quiet": [[20, 3]]},
        "new_field": 1,
    }
    await services.redis.set(redis_keys.heartbeat(services.ids.node), json.dumps(record))
    processes = await services.heartbeat.read_processes()
    assert processes.roles == {"worker": 1}
    assert processes.scoring_latency == {"quiet": {20: 3}, "backlogged": {}}
    assert processes.reply_latency == {"quiet": {}, "backlogged": {}}


def test_polling_delay_of_a_crashed_process_is_forgotten_after_three_heartbeats() -> None:
    record = HeartbeatRecord(["bot"], written_ms=0, polling_behind_ms=90_000)
    for now_ms, behind_ms in [(14_999, 90_000), (15_000, 0)]:
        processes = Processes()
        processes.add(record, now_ms)
        assert processes.polling_behind_ms == behind_ms
