"""Clock synchronization when Redis responds slowly or its clock jumps backwards."""

import asyncio
import time

import pytest

from engine import redis_keys
from engine.game.days import DAY_MS, HOUR_MS
from engine.game.messages import AdminAction, Digest
from engine.service.admin.pause import end_due_pauses
from engine.service.core.context import Services
from engine.service.core.directory import register_player
from engine.service.core.requests import Outcome
from engine.service.core.timing.clock import QueueClock
from engine.service.daily.rounds import close_past_dailies, read_daily_results
from engine.service.play.rounds import end_due_rounds
from engine.service.workers.maintenance import Maintenance
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.room import ANA, Room, score_all
from tests.bot.telegram.inbound.entry import build_updates, open_inbox
from tests.engine.service.daily.playing import (
    Calendar,
    play,
    play_from,
    private_chat,
    write_all_due_digests,
)
from tests.support.services import PassTime, age_jobs

pytestmark = pytest.mark.real_calendar


async def set_clock_back(services: Services, pass_time: PassTime, step_ms: int) -> None:
    """Leave the queue's time as it is, and make the server's time earlier by ``step_ms``."""
    await age_jobs(services, "cm", step_ms // 1_000)
    await services.clock.sync()
    pass_time(-step_ms)


@pytest.mark.parametrize("is_answer_late", [False, True], ids=["late question", "late answer"])
async def test_slow_clock_sync_does_not_skew_time(
    services: Services, monkeypatch: pytest.MonkeyPatch, *, is_answer_late: bool
) -> None:
    inspector = services.guesses.queues[0].inspector
    read_clock = inspector.now_us

    async def read_slowly() -> int:
        early_us = await read_clock()
        await asyncio.sleep(1)  # a stalled server or network
        return early_us if is_answer_late else await read_clock()

    clock = QueueClock(services.guesses.queues[0])
    await clock.sync()
    before_ms = clock.now_ms() - time.monotonic() * 1_000
    monkeypatch.setattr(inspector, "now_us", read_slowly)
    await clock.sync()
    earliest_ms = time.monotonic() * 1_000 + before_ms - 2  # for rounding
    assert earliest_ms <= clock.now_ms() <= await read_clock() / 1_000 + 2


@pytest.mark.parametrize(("lost_s", "waits"), [(20, True), (3_600, False)])
async def test_clock_stays_monotonic_for_small_backward_jumps_but_not_large_ones(
    services: Services, lost_s: int, *, waits: bool
) -> None:
    await age_jobs(services, "cm", lost_s)
    await services.clock.sync()
    before_ms = services.clock.now_ms()
    await services.redis.delete("emq:{cm}:state")
    await services.clock.sync()
    assert (services.clock.now_ms() >= before_ms) == waits


def advance_wall_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    """Set the local wall clock an hour ahead. The monotonic clock is unaffected."""
    real_time = time.time
    monkeypatch.setattr(time, "time", lambda: real_time() + 3_600)


async def test_round_opened_after_the_machine_has_slept_lasts_its_full_time(
    services: Services, room: Room, monkeypatch: pytest.MonkeyPatch
) -> None:
    await age_jobs(services, "cm", 3_600)
    advance_wall_clock(monkeypatch)
    await room.post("/newgame")
    await services.clock.sync()
    assert (await room.board()).remaining_ms == pytest.approx(600_000, abs=60_000)


async def test_guess_received_after_the_machine_has_slept_past_the_deadline_is_late(
    services: Services, telegram: FakeTelegram, group: Chat, monkeypatch: pytest.MonkeyPatch
) -> None:
    room = Room(services, group.id)
    await room.post("/newgame")
    updates = build_updates(group, group.owner, await room.secret())
    async with open_inbox(services, telegram) as inbox:
        await age_jobs(services, "cm", 3_600)
        advance_wall_clock(monkeypatch)
        await inbox.store(updates)
    assert await score_all(services) == 0


async def test_step_of_the_local_wall_clock_costs_one_sync_and_changes_no_time(
    services: Services, monkeypatch: pytest.MonkeyPatch
) -> None:
    before_ms = services.clock.now_ms()
    clock = QueueClock(services.guesses.queues[0])
    advance_wall_clock(monkeypatch)
    await clock.sync_after_sleep()
    await age_jobs(services, "cm", 3_600)  # another sync would notice this
    await clock.sync_after_sleep()
    assert clock.now_ms() == pytest.approx(before_ms, abs=60_000)


async def test_clock_correction_preserves_round_duration_and_updates_shown_deadline(
    services: Services, room: Room, pass_time: PassTime
) -> None:
    true_ms = services.clock.now_ms()
    pass_time(3 * HOUR_MS)
    await room.post("/newgame")
    await set_clock_back(services, pass_time, 3 * HOUR_MS)
    board = await room.board()
    assert board.remaining_ms == pytest.approx(600_000, abs=60_000)
    assert board.deadline_ms == pytest.approx(true_ms + 600_000, abs=60_000)
    pass_time(11 * 60_000)
    await end_due_rounds(services)
    assert await room.is_over()


async def test_clock_correction_preserves_pause_duration_and_updates_shown_end(
    services: Services, room: Room, pass_time: PassTime
) -> None:
    ends_ms = pytest.approx(services.clock.now_ms() + HOUR_MS, abs=60_000)
    pass_time(3 * HOUR_MS)
    await room.post("/newgame")
    await room.post("/pause 60")
    await set_clock_back(services, pass_time, 3 * HOUR_MS)
    pause = (await room.board()).pause
    assert pause is not None
    assert pause.ends_ms == ends_ms
    pass_time(HOUR_MS)
    await end_due_pauses(services)
    assert (await room.messages(AdminAction))[-1].change == "pause_over"


async def test_puzzle_started_a_day_early_can_be_resumed_after_clock_correction(
    services: Services, pass_time: PassTime
) -> None:
    today = Calendar(services, pass_time).first_day
    private = private_chat(services, ANA)
    pass_time(DAY_MS)
    await private.post("/today")
    tomorrows = await private.round()
    await set_clock_back(services, pass_time, DAY_MS)
    await play(services, ANA)
    pass_time(DAY_MS)
    await private.post("/today")
    assert not await close_past_dailies(services)
    assert (await private.round()).id == tomorrows.id
    assert (await private.board()).state == "open"
    assert await private.post(await private.secret()) is Outcome.ACCEPTED
    await score_all(services)
    results = await read_daily_results(services, await register_player(services, ANA))
    assert [result.day for result in results] == [today, today + 1]


async def test_digests_continue_after_clock_is_set_back_one_year(
    services: Services, room: Room, pass_time: PassTime
) -> None:
    today = Calendar(services, pass_time).first_day
    pass_time(365 * DAY_MS)
    await play_from(room, ANA)
    pass_time(DAY_MS)
    await write_all_due_digests(services)
    await set_clock_back(services, pass_time, 366 * DAY_MS)
    await write_all_due_digests(services)
    await play_from(room, ANA)
    pass_time(DAY_MS)
    await write_all_due_digests(services)
    assert [digest.day for digest in await room.messages(Digest)] == [today + 365, today]


async def test_guess_counts_when_partition_clock_is_ahead(services: Services, room: Room) -> None:
    await room.post("/newgame")
    await age_jobs(services, "cm", 3_600)  # without a sync, as if the clock were another queue's
    await room.post(await room.secret())
    await score_all(services)
    assert (await room.round()).winner_id is not None


async def test_lock_of_crashed_poller_expires_promptly(
    services: Services, pass_time: PassTime
) -> None:
    await services.redis.set(redis_keys.POLLING_LOCK, "killed", px=3 * HOUR_MS)
    await set_clock_back(services, pass_time, 3 * HOUR_MS)
    await Maintenance(services).shorten_blocking_keys()
    assert await services.redis.ttl(redis_keys.POLLING_LOCK) <= 20
