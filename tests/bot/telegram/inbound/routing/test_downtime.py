"""Updates that waited at Telegram act as of when they were sent. See also tests/system/restart."""

from itertools import batched

import pytest

from bot.telegram.client.api import Json, open_bot
from bot.telegram.inbound.parsing.sanitizer import ALLOWED_UPDATES, sanitize_update
from bot.telegram.inbound.routing.inbox import Inbox
from engine import redis_keys
from engine.game.days import HOUR_MS
from engine.game.messages import DailyFinished, RoundOver
from engine.game.model import Account
from engine.service.admin.bans import record_mute
from engine.service.admin.pause import end_due_pauses
from engine.service.core.context import Services
from engine.service.daily.rounds import close_past_dailies
from engine.service.operators.actions import set_room_limits
from engine.service.play import intake
from engine.service.play.rounds import end_due_rounds
from engine.service.workers.timers import build_watermark
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.fake_telegram.chats import Status
from testbed.room import OLGA, Room, score_all
from testbed.waiting import wait_until
from tests.bot.running import InboxWithWorker, build_poller, make_settings
from tests.bot.telegram.inbound.entry import (
    build_press,
    build_tapped_guess,
    build_updates,
    handle_all,
    is_paused,
)
from tests.support.services import PassTime
from tests.support.tasks import running


def build_message(chat: Chat, user: User, text: str, *, after_s: int = 0) -> Json:
    (update,) = build_updates(chat, user, text)
    update["message"]["date"] += after_s
    return update


async def build_status(chat: Chat, user: User, status: Status) -> Json:
    updates = chat.telegram.updates
    updates.allow(ALLOWED_UPDATES)
    await chat.set_status(user, status)
    return sanitize_update(updates._updates[updates.next_id - 1], chat.telegram.bot.username)


async def deliver(inbox: Inbox, services: Services, updates: list[Json]) -> None:
    """Store a poll and handle it, while a worker tries to end pauses and rounds early."""
    await build_watermark(services).start()
    await end_due_pauses(services)
    await end_due_rounds(services)
    assert await inbox.store_poll(updates)
    await inbox.recover()
    await services.redis.set(redis_keys.WATERMARK, services.clock.now_ms())
    await end_due_pauses(services)
    await end_due_rounds(services)
    await handle_all(services, inbox)
    await end_due_pauses(services)
    await score_all(services)


async def list_winners(room: Room) -> list[str | None]:
    return [each.winner for each in await room.messages(RoundOver)]


async def test_code_after_a_pause_in_the_same_poll_does_not_win(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    pause = build_message(group, group.owner, "/pause")
    await inbox.store_poll([pause, build_message(group, ben, await playing.secret())])
    assert await score_all(playing.services) == 0
    await handle_all(playing.services, inbox)
    await playing.post("/resume")
    assert await score_all(playing.services) == 0


@pytest.mark.parametrize(("code_s", "winners"), [(200, []), (800, ["Ben"]), (1_000, [None])])
async def test_timed_pause_during_downtime_stops_the_timer_when_it_was_sent(
    inbox: Inbox,
    playing: Room,
    group: Chat,
    ben: User,
    pass_time: PassTime,
    *,
    code_s: int,
    winners: list[str | None],
) -> None:
    pause = build_message(group, group.owner, "/pause 5", after_s=60)
    code = build_message(group, ben, await playing.secret(), after_s=code_s)
    pass_time((code_s + 30) * 1_000)
    await deliver(inbox, playing.services, [pause, code])
    await end_due_rounds(playing.services)
    assert await list_winners(playing) == winners


async def test_code_that_was_sent_during_a_pause_does_not_win_after_its_end(
    inbox: Inbox, playing: Room, group: Chat, ben: User, pass_time: PassTime
) -> None:
    await playing.post("/pause 5")
    code = build_message(group, ben, await playing.secret(), after_s=60)
    pass_time(6 * 60_000)
    await deliver(inbox, playing.services, [code])
    assert not await is_paused(playing)
    assert not await playing.is_over()


async def test_win_takes_the_time_until_the_code_was_sent(
    inbox: Inbox, playing: Room, group: Chat, ben: User, pass_time: PassTime
) -> None:
    code = build_message(group, ben, await playing.secret(), after_s=40)
    pass_time(9 * HOUR_MS)
    await deliver(inbox, playing.services, [code])
    (over,) = await playing.messages(RoundOver)
    assert (over.winner, over.duration_ms // 20_000) in {("Ben", 1), ("Ben", 2)}


async def test_server_clock_that_is_ahead_does_not_shorten_a_pause(
    inbox: InboxWithWorker, playing: Room, group: Chat, pass_time: PassTime
) -> None:
    await playing.post("/endgame")
    pass_time(10 * 60_000)
    inbox.watermark.record(playing.services.clock.now_ms(), is_caught_up=True)
    await deliver(inbox, playing.services, [build_message(group, group.owner, "/pause 5")])
    assert await is_paused(playing)


@pytest.mark.parametrize("commands", [[], ["/me"], ["/today"]])
async def test_daily_guess_counts_by_its_date(
    inbox: Inbox,
    services: Services,
    telegram: FakeTelegram,
    ben: User,
    pass_time: PassTime,
    *,
    commands: list[str],
) -> None:
    room = Room(services, ben.id, is_private=True)
    await room.post("/today", Account(ben.id, "Ben"))
    texts = [*commands, await room.secret()]
    updates = [build_message(telegram.private(ben), ben, text) for text in texts]
    pass_time(20 * HOUR_MS)
    assert await close_past_dailies(services)
    await deliver(inbox, services, updates)
    assert [each.is_solved for each in await room.messages(DailyFinished)] == [True]


@pytest.mark.parametrize("ban", ["mute", "ignore"])
async def test_tapped_code_does_not_overtake_a_ban(
    inbox: Inbox, playing: Room, group: Chat, ben: User, ban: str
) -> None:
    if ban == "mute":
        update = await build_status(group, ben, "restricted")
    else:
        command = await group.send(group.owner, "/ignore", reply_to=group.create_message(ben, "Hi"))
        update = sanitize_update(command.update, group.telegram.bot.username)
    await deliver(inbox, playing.services, [update, *await build_tapped_guess(playing, group, ben)])
    assert not await playing.is_over()


async def test_tapped_code_wins_after_a_mute_was_lifted(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await deliver(inbox, playing.services, [await build_status(group, ben, "restricted")])
    lifted = await build_status(group, ben, "member")
    await deliver(inbox, playing.services, [lifted, *await build_tapped_guess(playing, group, ben)])
    assert await list_winners(playing) == ["Ben"]


async def test_mute_does_not_overtake_a_tapped_code_that_waits_for_a_command(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    services = playing.services
    command = build_message(group, group.owner, "/settings")
    await inbox.store_poll([command, *await build_tapped_guess(playing, group, ben)])
    await record_mute(services, group.id, ben.id, ends_ms=None)
    await deliver(inbox, services, [])
    assert (await playing.round()).winner_id is not None


@pytest.mark.capacity(waiting=20)
async def test_copy_of_the_code_does_not_overtake_a_full_line(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User
) -> None:
    code = await playing.secret()
    updates = [build_message(group, ana, "/settings"), build_message(group, ben, code)]
    updates += build_updates(group, ana, "/g nonsense", 20)
    await inbox.store([*updates, build_message(group, ana, code)])
    assert await score_all(playing.services) == 0
    await deliver(inbox, playing.services, [])
    assert await list_winners(playing) == ["Ben"]


async def test_code_tapped_in_time_wins_although_an_outage_keeps_the_bot_from_polling(
    playing: Room, group: Chat, ben: User, pass_time: PassTime, monkeypatch: pytest.MonkeyPatch
) -> None:
    telegram = group.telegram
    async with open_bot(make_settings(telegram)) as bot:
        await bot.initialize()
        poller = build_poller(playing.services, bot)
        inbox = poller._inbox
        async with running(poller.run):
            await wait_until(lambda: telegram.updates.is_polled, "the bot polls")
            with monkeypatch.context() as outage:
                outage.setattr(inbox, "_is_outage", lambda: True)
                await group.send(ben, "Hello")
                await wait_until(lambda: poller._offset, "the last poll has returned")
                pass_time(9 * 60_000)
                await build_tapped_guess(playing, group, ben)
                pass_time(2 * 60_000)
            await wait_until(playing.services.guesses.count_jobs, "the guess is accepted")
        await playing.services.background.cancel()
    await score_all(playing.services)
    assert await list_winners(playing) == ["Ben"]


async def test_code_waits_for_endgame_in_the_poll_that_promotes_the_bot(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    updates = [build_message(group, group.owner, "/endgame")]
    updates.append(build_message(group, ben, await playing.secret()))
    updates.append(await build_status(group, group.telegram.bot, "administrator"))
    await deliver(inbox, playing.services, updates)
    assert await list_winners(playing) == [None]


async def test_backlog_behind_a_resume_loses_no_guess(
    inbox: Inbox, playing: Room, group: Chat, ben: User, pass_time: PassTime
) -> None:
    await playing.post("/pause")
    updates = [build_message(group, group.owner, "/resume")]
    updates += build_updates(group, ben, await playing.wrong(), 700)
    pass_time(60_000)
    for poll in batched(updates, 100, strict=False):
        await inbox.store_poll(poll)
    await deliver(inbox, playing.services, [])
    assert (await playing.round()).guess_count == 700


async def test_second_press_counts_if_the_first_came_during_a_pause(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await playing.post("/pause")
    presses = await build_tapped_guess(playing, group, ben)
    resume = build_message(group, group.owner, "/resume")
    again = await build_press(group, ben, presses[-1]["callback_query"]["data"])
    await deliver(inbox, playing.services, [*presses, resume, again])
    assert await list_winners(playing) == ["Ben"]


async def test_guess_that_was_rejected_in_its_turn_is_not_judged_again_after_a_crash(
    inbox: Inbox, playing: Room, group: Chat, monkeypatch: pytest.MonkeyPatch
) -> None:
    services = playing.services
    texts = ["/pause", await playing.secret(), "/resume", "/ignore"]
    await inbox.store_poll([build_message(group, group.owner, text) for text in texts])
    (lanes,) = services.updates.queues
    jobs = await lanes.claim(100, 60_000, max_groups=1)

    async def crash(*_: object) -> None:
        raise SystemExit

    with monkeypatch.context() as patch:
        patch.setattr("bot.commands.table.show_menu", crash)
        with pytest.raises(SystemExit):
            await inbox.worker._handle_group(jobs)
    await lanes.release(jobs)
    await handle_all(services, inbox)
    assert await score_all(services) == 0


async def test_press_is_in_time_although_it_is_redelivered_after_an_outage(
    inbox: Inbox,
    playing: Room,
    group: Chat,
    ben: User,
    *,
    pass_time: PassTime,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def fail(*_: object) -> None:
        raise ConnectionError

    presses = list(await build_tapped_guess(playing, group, ben))
    pass_time(9 * 60_000)
    with monkeypatch.context() as patch:
        patch.setattr(intake, "read_contexts", fail)
        assert not await inbox.store_poll(presses)
    pass_time(2 * 60_000)
    await deliver(inbox, playing.services, presses)
    assert await list_winners(playing) == ["Ben"]


@pytest.mark.parametrize(
    ("delay_s", "player_cap", "scored"), [(0, None, 50), (60, None, 60), (60, 7, 7)]
)
async def test_only_the_caps_of_an_operator_apply_to_a_backlog(
    inbox: Inbox,
    playing: Room,
    group: Chat,
    ben: User,
    *,
    delay_s: int,
    player_cap: int | None,
    scored: int,
) -> None:
    services = playing.services
    await set_room_limits(
        services, OLGA, (await playing.round()).room_id, {"player_cap": player_cap}
    )
    updates = build_updates(group, ben, await playing.wrong(), 60)
    for update in updates:
        update["message"]["date"] += 10 - delay_s
    await inbox.store(updates)
    assert await services.guesses.count_jobs() == scored


async def test_backlog_of_one_room_does_not_lift_the_caps_of_another(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User
) -> None:
    other_group = group.telegram.group("Others", ana)
    other = Room(playing.services, other_group.id)
    await other.post("/newgame")
    late = build_message(other_group, ana, await other.wrong(), after_s=-50)
    flood = build_updates(group, ben, await playing.wrong(), 60)
    for update in flood:
        update["message"]["date"] += 10
    await inbox.store([late, *flood])
    assert await playing.services.guesses.count_jobs() == 1 + 50


async def test_first_code_wins_behind_a_backlog_of_several_pages(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User, *, pass_time: PassTime
) -> None:
    code = await playing.secret()
    updates = build_updates(group, ana, await playing.wrong(), 1_200)
    updates += [build_message(group, user, code) for user in (ana, ben)]
    pass_time(60_000)
    await deliver(inbox, playing.services, updates)
    (over,) = await playing.messages(RoundOver)
    assert (over.winner, over.guesses) == ("Ana", 1_201)


async def test_presses_that_look_late_get_no_higher_caps(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    *keys, guess = [
        each["callback_query"]["data"] for each in await build_tapped_guess(playing, group, ben)
    ]
    for _ in range(60):
        await inbox.store_poll(
            [await build_press(group, ben, data) for data in [*keys[::-1], guess]]
        )
    assert await playing.services.guesses.count_jobs() == 50


@pytest.mark.parametrize("count", [5_600, 20_000])
@pytest.mark.slow
async def test_backlog_of_one_member_is_bounded_and_locks_nobody_else_out(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User, *, count: int
) -> None:
    backlog = build_updates(group, ana, await playing.wrong(), count)
    for update in backlog:
        update["message"]["date"] -= 60
    for poll in batched(backlog, 100, strict=False):
        await inbox.store(poll)
    texts = [await playing.wrong(1), await playing.wrong(2), await playing.secret()]
    await inbox.store([build_message(group, ben, text, after_s=10) for text in texts])
    assert await playing.services.guesses.count_jobs() == min(count, 12_000) + 3
    await score_all(playing.services)
    assert await list_winners(playing) == ["Ben"]
