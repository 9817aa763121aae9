"""No limit and no second queue takes the win from the first code."""

import pytest

from engine.service.core.directory import read_room_at
from tests.system.restart.evening import Setup, StartEvening

pytestmark = pytest.mark.slow_variants

GROUP = Setup("group", {})
in_each_way = pytest.mark.parametrize("code", ["type code", "tap code", "miniapp code"])


@pytest.mark.parametrize("count", [4, 5, 6])
async def test_endgame_does_not_overtake_the_code_behind_many_commands(
    start_evening: StartEvening, count: int
) -> None:
    evening = await start_evening(Setup("group", {"member_commands": 5}), "polling")
    evening.bot.is_urgent_first = False
    await evening.do("Member", *["/board"] * count, "type code")
    await evening.do("Admin", "/endgame")
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


@in_each_way
@pytest.mark.parametrize("copy", ["type code", "miniapp code"])
async def test_copy_does_not_overtake_a_code_that_waits_for_an_admin_lookup(
    start_evening: StartEvening, *, code: str, copy: str
) -> None:
    evening = await start_evening(GROUP, "polling")
    for who, action in [("Member", "/endgame"), ("Member", code), ("Starter", copy)]:
        await evening.do(who, action)
        await evening.bot.receive_all()
        await evening.bot.score()
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


async def test_code_from_the_mini_app_does_not_overtake_a_pause(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "polling")
    await evening.do("Admin", "/pause")
    await evening.bot.receive_all()
    await evening.do("Member", "miniapp code")
    await evening.do("Admin", "/resume")
    await evening.bot.finish()
    assert await evening.read_first_winner() is None


@in_each_way
@pytest.mark.parametrize(
    ("limit", "actions"), [("room_cap", ["crowd"]), ("chat_updates", ["/settings"] * 2)]
)
async def test_code_is_accepted_although_others_have_filled_a_queue(
    start_evening: StartEvening, *, limit: str, actions: list[str], code: str
) -> None:
    evening = await start_evening(Setup("group", {limit: 1}), "polling")
    await evening.do("Admin", *actions)
    await evening.bot.receive_all()
    await evening.do("Member", code)
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


async def test_player_who_has_filled_their_lane_cannot_try_codes_for_free(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(Setup("group", {"player_cap": 1}), "polling")
    await evening.do("Member", "type wrong", "type code")
    await evening.bot.finish()
    assert await evening.read_first_winner() is None


@pytest.mark.parametrize("code", ["type code", "tap code"])
async def test_code_waits_for_a_resume_however_many_guesses_wait(
    start_evening: StartEvening, code: str
) -> None:
    evening = await start_evening(Setup("group", {"waiting": 2}), "polling")
    await evening.do("Admin", "/pause")
    await evening.bot.finish()
    await evening.do("Admin", "/resume", "crowd")
    await evening.do("Member", code)
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


@pytest.mark.parametrize("tiny", [{}, {"large_batch": 1}], ids=["routed", "journaled"])
async def test_redelivered_code_is_not_judged_again(
    start_evening: StartEvening, tiny: dict[str, int]
) -> None:
    evening = await start_evening(Setup("group", tiny), "polling")
    await evening.do("Admin", "/pause", "type code", "/resume")
    await evening.bot.receive_some()
    await evening.bot.handle()
    assert len(evening.bot.pending) == 3
    await evening.bot.restart()
    await evening.bot.finish()
    assert await evening.read_first_winner() is None


async def test_updates_count_after_telegram_has_restarted_their_ids(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(GROUP, "polling")
    evening.bot.telegram.updates.next_id -= 1_000
    await evening.bot.restart()
    await evening.do("Member", "type code")
    await evening.bot.finish()
    assert await evening.read_first_winner() == "Member"


async def test_newgame_after_the_code_starts_a_round_under_another_post(
    start_evening: StartEvening,
) -> None:
    evening = await start_evening(Setup("comments", {}), "polling")
    before = await read_room_at(evening.bot.services, evening.room.location)
    await evening.do("Member", "type code")
    await evening.do("Member", "/newgame", topic=1)
    await evening.bot.finish()
    after = await read_room_at(evening.bot.services, evening.room.location)
    assert (await evening.room.round()).number == 2
    assert after.channel_post_id == before.channel_post_id + 1
