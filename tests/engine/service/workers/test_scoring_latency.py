"""Guesses are timed separately for quiet rooms and for rooms with a backlog."""

from copy import replace

import pytest

from bot.composition.services import open_services
from bot.settings import load_settings
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.core.queues.updates import group_of_chat
from engine.service.operators.actions import set_room_limits
from engine.service.play.intake import GuessIntake
from engine.service.workers.scoring import score_guesses
from engine.service.workers.timing import record_latencies
from testbed.room import ANA, OLGA, Room, score_all
from testbed.waiting import wait_until
from tests.support.services import PassTime, age_jobs, queue_updates


async def send_guesses(room: Room, count: int) -> None:
    guess = await room.wrong()
    for number in range(count):
        await room.post(guess, Account(1 + number % 2, "Ana"))


async def count_timed(services: Services, up_to_s: str = "+Inf") -> dict[str, float | None]:
    await record_latencies(services)
    read_metric = services.metrics.registry.get_sample_value
    return {
        rooms: read_metric("codemojex_guess_seconds_bucket", {"rooms": rooms, "le": up_to_s})
        for rooms in ("quiet", "backlogged")
    }


async def test_starved_room_with_few_guesses_is_labeled_quiet(
    room: Room, pass_time: PassTime
) -> None:
    services = room.services
    flooding = Room(services, -1002)
    for each, count in ((room, 3), (flooding, 50)):
        await each.post("/newgame")
        await send_guesses(each, count)
    pass_time(125_000)
    await score_all(services)
    assert await count_timed(services, "120.0") == {"quiet": 0, "backlogged": 0}
    assert await count_timed(services) == {"quiet": 3, "backlogged": 50}


async def test_last_guesses_of_flood_are_labeled_backlogged_in_any_process_or_partition(
    redis_url: str, migrated_database_url: str
) -> None:
    settings = load_settings().model_copy(update={"partitions": 4})
    async with (
        open_services(settings, redis_url, migrated_database_url) as first,
        open_services(settings, redis_url, migrated_database_url) as second,
    ):
        room = Room(first)
        await room.post("/newgame")
        await send_guesses(room, 50)
        lanes = first.guesses.of((await room.round()).room_id)
        jobs = await lanes.claim(48, 30_000)
        await score_guesses(first, jobs)
        await lanes.complete(jobs)
        await score_all(second)
        assert await count_timed(second) == {"quiet": 0, "backlogged": 2}


async def test_room_is_labeled_quiet_after_backlog_clears(room: Room, pass_time: PassTime) -> None:
    await room.post("/newgame")
    await send_guesses(room, 50)
    await score_all(room.services)
    pass_time(2_000)
    await age_jobs(room.services, "cm", 2)
    await send_guesses(room, 1)
    await score_all(room.services)
    assert await count_timed(room.services) == {"quiet": 1, "backlogged": 50}


async def test_button_guess_delayed_by_update_flood_is_labeled_backlogged(
    room: Room, pass_time: PassTime
) -> None:
    services = room.services
    await room.post("/newgame")
    press = replace(room.press(ANA), received_ms=services.clock.now_ms())
    await queue_updates(services, room.location.tg_chat_id, 50)
    pass_time(65_000)
    chat_group = group_of_chat(room.location.tg_chat_id)
    await services.updates.of(chat_group).drain(chat_group)
    round_ = await room.round()
    await GuessIntake(services).submit_emoji_ids(press, round_.id, round_.secret)
    await score_all(services)
    assert await count_timed(services, "60.0") == {"quiet": 0, "backlogged": 0}
    assert await count_timed(services) == {"quiet": 0, "backlogged": 1}


@pytest.mark.parametrize(
    ("limits", "sent", "expected"),
    [
        ({"ceiling": 2, "cap": 500, "player_cap": 10}, 20, {"quiet": 0, "backlogged": 20}),
        ({"ceiling": 2}, 12, {"quiet": 0, "backlogged": 12}),
        ({"ceiling": 2}, 11, {"quiet": 11, "backlogged": 0}),
        ({"ceiling": 1}, 1, {"quiet": 1, "backlogged": 0}),
        ({"player_cap": 3}, 7, {"quiet": 0, "backlogged": 6}),
        ({"player_cap": 3}, 6, {"quiet": 6, "backlogged": 0}),
        ({"cap": 4}, 5, {"quiet": 0, "backlogged": 4}),
        ({"cap": 4}, 4, {"quiet": 4, "backlogged": 0}),
    ],
)
async def test_room_is_backlogged_only_if_it_exceeds_its_own_limits(
    room: Room, limits: dict[str, int], sent: int, expected: dict[str, int]
) -> None:
    services = room.services
    await room.post("/newgame")
    await set_room_limits(services, OLGA, (await room.round()).room_id, limits)
    await send_guesses(room, sent)

    async def is_drained() -> bool:
        await score_all(services)
        return not await services.guesses.count_jobs()

    await wait_until(is_drained, "the guesses are scored")
    assert await count_timed(services) == expected


async def test_guesses_delayed_by_pause_are_labeled_backlogged(room: Room) -> None:
    await room.post("/newgame")
    await send_guesses(room, 2)
    await room.post("/pause")
    await room.post("/resume")
    await score_all(room.services)
    assert await count_timed(room.services) == {"quiet": 0, "backlogged": 2}
