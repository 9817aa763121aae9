"""Deadlines and timed pauses follow the time of the updates that the bot has read."""

import asyncio
from itertools import batched

import pytest
from sqlalchemy import select

from engine import redis_keys
from engine.game.model import ChatLocation
from engine.service.operators.blocks import set_block
from engine.store.tables import guesses
from testbed.fake_telegram import Chat
from testbed.room import OLGA
from tests.bot.telegram.inbound.entry import build_press, is_paused
from tests.system.restart.evening import Evening, Setup, StartEvening
from tests.system.restart.posting import Conditions, Outage, Poster
from tests.system.restart.stepped_bot import UpdateMode

pytestmark = pytest.mark.slow_variants

in_both_modes = pytest.mark.parametrize("mode", ["polling", "webhook"])
GROUP = Setup("group", {})


async def wait(evening: Evening, wait_s: int) -> None:
    """Let time pass while the bot keeps up."""
    evening.pass_time(wait_s)
    await evening.bot.finish()


async def crawl(evening: Evening, duration_s: int, *actions: str) -> None:
    """Each second, send some updates, and receive one poll or post."""
    for _ in range(duration_s):
        evening.pass_time(1)
        await evening.do("Member", *actions)
        await evening.bot.receive_some()


def find_chat(evening: Evening) -> Chat:
    return evening.bot.telegram.chats[evening.room.location.tg_chat_id]


@in_both_modes
async def test_code_tapped_in_time_wins_after_a_restart_without_any_message(
    start_evening: StartEvening, mode: UpdateMode
) -> None:
    evening = await start_evening(GROUP, mode)
    await wait(evening, 590)
    await evening.do("Member", "tap code")
    evening.pass_time(60)
    await evening.bot.miss_updates()
    await evening.bot.restart()
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


@in_both_modes
async def test_code_tapped_after_the_deadline_does_not_win_while_the_bot_keeps_up(
    start_evening: StartEvening, mode: UpdateMode
) -> None:
    evening = await start_evening(GROUP, mode)
    await wait(evening, 601)
    await evening.do("Member", "tap code")
    await wait(evening, 0)
    assert await evening.read_first_winner() is None


async def test_press_is_dated_by_the_message_before_it(start_evening: StartEvening) -> None:
    evening = await start_evening(GROUP, "polling")
    evening.pass_time(605)
    await evening.do("Member", "talk elsewhere", "tap code")
    await wait(evening, 10)
    assert await evening.read_first_winner() is None


@in_both_modes
async def test_resume_button_takes_no_time_from_the_round_after_a_restart(
    start_evening: StartEvening, mode: UpdateMode
) -> None:
    evening = await start_evening(GROUP, mode)
    await evening.do("Admin", "/pause")
    await wait(evening, 0)
    evening.pass_time(1_000)
    chat = find_chat(evening)
    await build_press(chat, chat.owner, "/resume")
    await evening.bot.restart()
    await wait(evening, 0)
    round_ = await evening.room.round()
    assert round_.deadline_ms == evening.bot.clock.now_ms() + 600_000


@pytest.mark.parametrize(("action", "winner"), [("type code", "Member"), ("type wrong", None)])
async def test_deadline_follows_the_dates_in_a_backlog_that_never_shrinks(
    start_evening: StartEvening, *, action: str, winner: str | None
) -> None:
    evening = await start_evening(Setup("group", {"poll_size": 1}), "polling")
    await wait(evening, 565)
    await crawl(evening, 30, "talk elsewhere", "talk elsewhere")
    await evening.do("Member", action)
    await crawl(evening, 28, "talk elsewhere", "talk elsewhere")
    assert not await evening.room.is_over()
    await crawl(evening, 8, "talk elsewhere", "talk elsewhere")
    await evening.bot.score()
    await crawl(evening, 12, "talk elsewhere", "talk elsewhere")
    assert await evening.room.is_over()
    assert await evening.read_first_winner() == winner


@pytest.mark.parametrize("size", [60_000, 900_000])
async def test_code_wins_behind_a_poll_that_telegram_has_cut(
    start_evening: StartEvening, size: int
) -> None:
    evening = await start_evening(GROUP, "polling")
    await wait(evening, 590)
    await evening.do("Member", *["talk elsewhere"] * (5_000_000 // size))
    for update in evening.bot.pending:
        update["message"]["text"] = "a" * size
    await evening.do("Member", "type code")
    await wait(evening, 60)
    assert await evening.read_first_winner() == "Member"


@pytest.mark.parametrize("action", ["type code", "tap code"])
async def test_code_wins_after_the_backoff_of_the_webhook_although_other_posts_arrive(
    start_evening: StartEvening, action: str
) -> None:
    evening = await start_evening(GROUP, "webhook")
    await wait(evening, 590)
    await evening.do("Member", action)
    evening.pass_time(30)
    await evening.bot.miss_updates()
    await crawl(evening, 32, "talk elsewhere")
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


async def test_one_failed_post_delays_deadlines_only_briefly(start_evening: StartEvening) -> None:
    evening = await start_evening(GROUP, "webhook")
    await wait(evening, 599)
    await evening.do("Member", "talk elsewhere")
    await evening.bot.miss_updates()
    await crawl(evening, 6, "talk elsewhere")
    assert evening.bot.pending
    assert await evening.room.is_over()


@pytest.mark.parametrize(
    "conditions",
    [
        pytest.param(Conditions(refuses_a_chat=True), id="refused chat"),
        pytest.param(Conditions(fail_every_s=5), id="rare failures"),
        pytest.param(Conditions((Outage(-9, 1),), has_tapper=True), id="steady tapper"),
        pytest.param(Conditions(status_fails=True), id="no status"),
    ],
)
async def test_round_ends_soon_while_posts_get_through(
    start_evening: StartEvening, conditions: Conditions
) -> None:
    evening = await start_evening(GROUP, "webhook")
    poster = Poster(evening, conditions)
    await poster.start(-12)
    await poster.run_until(2)
    await evening.do("Starter", "tap code")
    await poster.run_until(6)
    assert await evening.room.is_over()
    assert await evening.read_first_winner() is None


async def test_silence_in_which_no_post_has_failed_is_not_waited_for(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    poster = Poster(evening, Conditions(talk_every_s=10, refuses_a_chat=True))
    await poster.start(-40)  # the retries fail 10 s before the deadline, and 22 s after it
    await poster.run_until(18)
    assert await evening.room.is_over()


@pytest.mark.parametrize("downtime_s", [12, 50])
async def test_restart_of_a_busy_bot_waits_for_queued_presses_but_not_for_retries(
    start_evening: StartEvening, downtime_s: int
) -> None:
    evening = await start_evening(GROUP, "webhook")
    poster = Poster(evening, Conditions((Outage(2 - downtime_s, downtime_s, is_crash=True),)))
    await poster.start(-downtime_s)
    await poster.run_until(8)
    assert not await evening.room.is_over(), "a player's presses arrive one at a time"
    await poster.run_until(20)
    await evening.do("Starter", "tap code")
    await poster.run_until(22)
    assert await evening.room.is_over()
    assert await evening.read_first_winner() is None


@pytest.mark.parametrize("outage", ["restart", "stall"])
async def test_tapped_code_wins_behind_its_players_slow_presses_after_an_outage(
    start_evening: StartEvening, outage: str
) -> None:
    evening = await start_evening(GROUP, "webhook")
    await wait(evening, 590)
    await evening.do("Member", *["tap wrong"] * 4, "tap code")
    evening.pass_time(40)
    if outage == "restart":  # during a stall, posts hang instead of failing
        await evening.bot.miss_updates()
        await evening.bot.restart()
    assert len(evening.bot.pending) > 20
    await crawl(evening, len(evening.bot.pending))
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


async def test_tapped_code_wins_behind_the_presses_of_a_crowd_after_a_restart(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    bot = evening.bot
    await wait(evening, 590)
    await evening.do("Member", "tap code")
    code = bot.pending
    crowd = [bot.telegram.user("Guest") for _ in range(7 * 100)]
    other = bot.telegram.supergroup("Crowd", *crowd)
    presses = [await build_press(other, user, "outdated") for user in crowd]
    evening.pass_time(40)
    await bot.miss_updates()
    await bot.restart()
    for wave in batched(presses, 100, strict=True):
        await asyncio.gather(*map(bot.post, wave))
        evening.pass_time(2)
        await bot.check_status()
        await bot.run_timers()
    for update in code:
        await bot.post(update)
    await bot.finish()
    assert await evening.read_first_winner() == "Member"


@pytest.mark.parametrize(("first_press_s", "end_s"), [(2, 42), (8, 16)])
async def test_steady_tapper_extends_the_wait_after_a_restart_at_most_to_the_downtime(
    start_evening: StartEvening, first_press_s: int, end_s: int
) -> None:
    evening = await start_evening(GROUP, "webhook")
    poster = Poster(evening, Conditions((Outage(-28, 30, is_crash=True),)))
    await poster.start(-30)
    await poster.run_until(first_press_s)
    while poster.now_s < end_s:
        await poster.tap()
        await poster.run_until(poster.now_s + 1)
    assert await evening.room.is_over()


async def test_backlog_of_one_chat_holds_no_other_deadline_after_a_restart(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    await wait(evening, 560)
    await evening.do("Member", *["talk elsewhere"] * 200)
    evening.pass_time(40)
    await evening.bot.miss_updates()
    await evening.bot.restart()
    await crawl(evening, 16)
    assert await evening.room.is_over()


async def test_tapped_code_wins_if_no_post_arrives_for_a_while_after_a_restart(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    await wait(evening, 590)
    await evening.do("Member", "tap code")
    evening.pass_time(22)
    await evening.bot.miss_updates()
    await evening.bot.restart()
    for _ in range(11):
        evening.pass_time(1)
        await evening.bot.check_status()
    await crawl(evening, len(evening.bot.pending))
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


async def test_first_start_of_a_busy_webhook_is_no_outage(start_evening: StartEvening) -> None:
    evening = await start_evening(GROUP, "webhook")
    await evening.bot.services.redis.delete(redis_keys.LAST_UPDATE)
    await evening.do("Member", *["talk elsewhere"] * 10)
    evening.pass_time(600)
    await evening.bot.restart()
    await crawl(evening, 6)
    assert await evening.room.is_over()


async def test_backlog_of_a_blocked_group_delays_no_deadline(start_evening: StartEvening) -> None:
    evening = await start_evening(GROUP, "webhook")
    bot = evening.bot
    flooded = bot.telegram.supergroup("Flood", find_chat(evening).owner)
    await set_block(bot.services, OLGA, ChatLocation(flooded.id), is_blocked=True)
    await wait(evening, 598)
    await bot.restart()
    for _ in range(20):
        await flooded.send(flooded.owner, "Hello")
    await crawl(evening, 8)
    assert await evening.room.is_over()


async def test_code_wins_after_redis_was_full_although_talk_got_through(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    bot = evening.bot
    await wait(evening, 598)
    await evening.do("Member", "type code")
    (code,) = bot.pending
    await bot.services.redis.config_set("maxmemory", 1)
    try:
        for _ in range(6):
            await bot.post(code, expected_status=503)
            await crawl(evening, 2, "talk elsewhere")
    finally:
        await bot.services.redis.config_set("maxmemory", 0)
    await bot.finish()
    assert await evening.read_first_winner() == "Member"


async def test_webhook_backlog_of_one_chat_delays_no_pause_or_deadline_of_another(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    await evening.do("Admin", "/pause 5")
    await wait(evening, 0)
    await wait(evening, 290)
    await evening.do("Member", *["talk elsewhere"] * 150)
    await crawl(evening, 14)
    assert not await is_paused(evening.room)
    evening.pass_time(585)
    await crawl(evening, 16)
    assert await evening.room.is_over()


async def test_webhook_backlog_of_a_chat_delays_its_own_deadline(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    await wait(evening, 595)
    await evening.do("Member", *["type wrong"] * 12, "type code")
    for _ in range(13):
        await crawl(evening, 1)
        await evening.bot.score()
    assert await evening.read_first_winner() == "Member"


async def test_deadline_waits_while_all_connections_of_the_webhook_are_busy(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "webhook")
    bot = evening.bot
    await wait(evening, 595)
    await evening.do("Member", "type code")
    for _ in range(250):
        chat = bot.telegram.supergroup("Other", find_chat(evening).owner)
        message = await chat.send(chat.owner, "Hello")
        message.update["message"]["date"] = bot.clock.date_s - 1
    evening.pass_time(20)
    for _ in range(2):
        for update in bot.pending[1:101]:
            await bot.post(update)
        await bot.receive_some()
    await bot.post(bot.pending[0])
    await bot.finish()
    assert await evening.read_first_winner() == "Member"


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("outage_s", "guess_count"), [(130, 1), (20, 2)])
async def test_presses_form_no_other_guess_if_the_webhook_may_have_lost_one(
    start_evening: StartEvening, *, restarts: bool, outage_s: int, guess_count: int
) -> None:
    evening = await start_evening(GROUP, "webhook")
    bot = evening.bot
    chat = find_chat(evening)
    round_ = await evening.room.round()
    digits = round_.id.removeprefix("GAM")
    keys = [f"t{digits}:{round_.keyboard.index(each)}" for each in round_.secret[::-1]]
    await build_press(chat, chat.owner, keys[0])
    await wait(evening, 1)
    presses = [await build_press(chat, chat.owner, key) for key in [*keys[1:], f"g{digits}"]]
    for key in [*keys, f"g{digits}"]:
        await build_press(chat, chat.owner, key)
    evening.pass_time(outage_s)
    if outage_s > 120:
        bot.telegram.updates.acknowledge(presses[0])
    await bot.miss_updates()
    if restarts:
        await bot.restart()
    await bot.finish()
    async with bot.services.database.reading() as sql:
        scored = (await sql.execute(select(guesses.c.emoji_ids))).scalars()
    assert list(scored) == [" ".join(round_.secret[::-1])] * guess_count


@pytest.mark.parametrize("quiet_s", [0, 200])
async def test_draft_survives_a_quick_restart_of_a_quiet_webhook(
    start_evening: StartEvening, quiet_s: int
) -> None:
    evening = await start_evening(GROUP, "webhook")
    await wait(evening, 300)
    chat = find_chat(evening)
    round_ = await evening.room.round()
    digits = round_.id.removeprefix("GAM")
    for emoji_id in round_.secret:
        await build_press(chat, chat.owner, f"t{digits}:{round_.keyboard.index(emoji_id)}")
    await wait(evening, 0)
    for _ in range(quiet_s // 5):
        evening.pass_time(5)
        await evening.bot.miss_updates()
    await build_press(chat, chat.owner, f"g{digits}")
    evening.pass_time(10)
    evening.bot.fail_post()
    await evening.bot.restart()
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Admin"
