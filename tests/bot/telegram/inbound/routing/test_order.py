"""Guesses, deadlines and pauses act in the order in which they were sent."""

import asyncio
import re

import pytest

from bot.telegram.inbound.routing.inbox import Inbox
from engine import redis_keys
from engine.game.days import DAY_MS
from engine.game.messages import Reason, Rejection, RoundOver
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.core.queues.updates import group_of_chat
from engine.service.core.timing.watermark import Watermark
from engine.service.play.rounds import end_due_rounds
from engine.service.workers.timers import build_watermark
from engine.store import rounds
from testbed.fake_telegram import Chat, FakeTelegram, Fault, User
from testbed.http_client import open_http
from testbed.miniapp import MiniAppClient
from testbed.room import BEN, Room, score_all
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address
from tests.bot.telegram.inbound.entry import (
    build_press,
    build_tapped_guess,
    build_updates,
    handle_all,
    handling,
    is_paused,
    open_inbox,
)
from tests.bot.web.miniapp.serving import serve_local_miniapp
from tests.support.services import PassTime

in_both_modes = pytest.mark.parametrize("update_mode", ["polling", "webhook"])
# Telegram posts the button presses and the messages of a chat to a webhook independently.
in_each_ordered_way = pytest.mark.parametrize(
    ("update_mode", "way"),
    [
        ("polling", "typed"),
        ("polling", "tapped"),
        ("polling", "renamed"),
        ("webhook", "typed"),
        ("webhook", "renamed"),
    ],
)
pytestmark = [pytest.mark.usefixtures("no_chat_limits"), pytest.mark.slow_variants]


async def send_code(playing: Room, chat: Chat, user: User, way: str = "typed") -> None:
    if way == "tapped":
        await build_tapped_guess(playing, chat, user)
        return
    if way == "renamed":
        await playing.post(await playing.wrong(), Account(user.id, "Former name"))
    await chat.send(user, await playing.secret())


async def move_into_the_past(playing: Room, chat: Chat, *, sent_s: int, deadline_s: int) -> None:
    """Pretend that the pending messages were sent, and the deadline passed, some seconds ago."""
    for update in chat.telegram.updates._updates.values():
        if "message" in update:
            update["message"]["date"] -= sent_s
    services = playing.services
    deadline_ms = services.clock.now_ms() - deadline_s * 1_000
    round_id = (await playing.round()).id
    async with services.database.transaction() as sql:
        await rounds.update(sql, round_id, deadline_ms=deadline_ms)


async def read_winner(chat: Chat) -> str:
    announcement = await chat.wait_for("cracked it")
    return re.split("[\u2068\u2069]", announcement.text)[1]


async def find_winner(playing: Room) -> str | None:
    async def is_over() -> bool:
        await score_all(playing.services)
        return await playing.is_over()

    await wait_until(is_over, "the round is over")
    (over,) = await playing.messages(RoundOver)
    return over.winner


@in_each_ordered_way
async def test_first_code_sent_during_downtime_wins(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, ben: User, *, update_mode: str, way: str
) -> None:
    await send_code(playing, group, ana, way)
    await send_code(playing, group, ben)
    async with run_bot(**choose_public_address(update_mode)):
        assert await read_winner(group) == "Ana"


async def test_typed_code_beats_a_later_tapped_copy(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, ben: User
) -> None:
    await send_code(playing, group, ana)
    await send_code(playing, group, ben, "tapped")
    async with run_bot():
        assert await read_winner(group) == "Ana"


async def test_tapped_code_beats_a_later_copy_from_the_mini_app(
    inbox: Inbox, playing: Room, group: Chat, ana: User
) -> None:
    services = playing.services
    round_ = await playing.round()
    await inbox.store(await build_tapped_guess(playing, group, ana))
    async with (
        serve_local_miniapp(services, playing.location, BEN) as address,
        open_http(base_url=address) as http,
    ):
        client = MiniAppClient(http)
        await client.open()
        copy = asyncio.create_task(client.post("guess", round=round_.id, guess=round_.secret))
        await wait_until(services.guesses.count_jobs, "the copy is queued")
        await score_all(services)
        await handle_all(services, inbox)
        assert await find_winner(playing) == "Ana"
        assert (await copy).status_code == 200


@pytest.mark.parametrize("first", ["tapped", "typed"])
async def test_first_code_wins_in_a_flood_of_taps(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User, *, first: str
) -> None:
    erase = "e" + (await playing.round()).id.removeprefix("GAM")
    flooders = [group.telegram.user("Flooder") for _ in range(100)]
    for _ in range(10):
        await inbox.store([await build_press(group, flooder, erase) for flooder in flooders])
    tapper, typist = (ana, ben) if first == "tapped" else (ben, ana)
    tapped = list(await build_tapped_guess(playing, group, tapper))
    typed = build_updates(group, typist, await playing.secret())
    await inbox.store(tapped + typed if first == "tapped" else typed + tapped)
    assert await find_winner(playing) == "Ana"


async def test_guesses_sent_before_the_code_during_a_restart_all_count(
    playing: Room, group: Chat, run_bot: RunBot, ana: User
) -> None:
    wrong = await playing.wrong()
    for player in [group.telegram.user("Player") for _ in range(6)] * 40:
        await group.send(player, wrong)
    await send_code(playing, group, ana)
    async with run_bot():
        await group.wait_for("241 guesses by 7 players")


# Deadlines


@in_both_modes
@pytest.mark.parametrize("way", ["typed", "renamed"])
async def test_code_sent_before_a_deadline_during_downtime_wins(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, *, update_mode: str, way: str
) -> None:
    await build_watermark(playing.services).start()
    await send_code(playing, group, ana, way)
    await move_into_the_past(playing, group, sent_s=90, deadline_s=60)
    await end_due_rounds(playing.services)  # a worker keeps running
    assert not await playing.is_over()
    async with run_bot(**choose_public_address(update_mode)):
        assert await read_winner(group) == "Ana"


@in_both_modes
@pytest.mark.parametrize(("way", "deadline_s"), [("typed", 60), ("tapped", 160)])
async def test_code_sent_after_the_deadline_does_not_win(
    playing: Room,
    group: Chat,
    run_bot: RunBot,
    ana: User,
    *,
    update_mode: str,
    way: str,
    deadline_s: int,
) -> None:
    await send_code(playing, group, ana, way)
    await move_into_the_past(playing, group, sent_s=30, deadline_s=deadline_s)
    async with run_bot(**choose_public_address(update_mode)):
        await wait_until(playing.is_over, "the round has expired")
    assert (await playing.round()).winner_id is None


async def test_round_waits_for_a_queued_guess_that_was_sent_in_time(
    inbox: Inbox, playing: Room, group: Chat, ana: User, *, pass_time: PassTime
) -> None:
    await playing.post(await playing.wrong(), Account(ana.id, "Former name"))
    await score_all(playing.services)
    code = build_updates(group, ana, await playing.secret())
    pass_time(20 * 60_000)
    await inbox.store(code)
    await end_due_rounds(playing.services)
    assert await find_winner(playing) == "Ana"


async def test_round_waits_for_a_bot_as_long_as_telegram_keeps_its_updates(
    playing: Room, pass_time: PassTime
) -> None:
    services = playing.services
    await build_watermark(services).start()
    pass_time(DAY_MS)
    await end_due_rounds(services)
    assert not await playing.is_over()
    pass_time(11 * 60_000)
    await end_due_rounds(services)
    assert await playing.is_over()


async def read_saved_watermark(services: Services) -> int:
    await asyncio.gather(*services.background._tasks)
    return int(await services.redis.get(redis_keys.WATERMARK) or 0)


async def test_watermark_is_not_saved_while_no_round_waits_for_it(playing: Room) -> None:
    services = playing.services
    build_watermark(services).record(services.clock.now_ms(), is_caught_up=True)
    assert await read_saved_watermark(services) == 0


async def test_round_expires_while_webhook_updates_arrive_but_their_status_is_unavailable(
    playing: Room, group: Chat, run_bot: RunBot, ana: User
) -> None:
    async def is_over_after_talk() -> bool:
        await group.send(ana, "Hello")
        return await playing.is_over()

    telegram = group.telegram
    async with run_bot(**choose_public_address("webhook")):
        await wait_until(lambda: telegram.updates.webhook, "the webhook is set")
        telegram.faults.append(Fault("getWebhookInfo", times=1_000, retry_after_s=600))
        await move_into_the_past(playing, group, sent_s=0, deadline_s=-1)
        await wait_until(is_over_after_talk, "the round has expired", poll_ms=100)


async def test_poller_reports_a_backlog_until_it_has_fetched_all_updates(
    group: Chat, run_bot: RunBot, ana: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    reports = []
    monkeypatch.setattr(Watermark, "record", lambda *_, is_caught_up: reports.append(is_caught_up))
    for _ in range(210):
        await group.send(ana, "Hello")
    async with run_bot():
        await wait_until(lambda: len(reports) >= 3, "all updates are fetched")
    assert reports[:3] == [False, False, True]


@pytest.mark.capacity(large_batch=0)
async def test_steady_large_polls_that_are_not_full_are_no_backlog(
    group: Chat, run_bot: RunBot, ana: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    reports = []
    monkeypatch.setattr(Watermark, "record", lambda *_, is_caught_up: reports.append(is_caught_up))
    await group.send(ana, "Hello")
    async with run_bot():
        await wait_until(lambda: reports, "the first poll is stored")
        await group.send(ana, "Hello")
        await wait_until(lambda: len(reports) > 1, "the second poll is stored")
    assert reports[:2] == [False, True], "each reports the previous poll, which has been routed"


# Pauses


@in_each_ordered_way
async def test_code_entered_just_before_a_pause_wins(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, *, update_mode: str, way: str
) -> None:
    await send_code(playing, group, ana, way)
    await group.send(group.owner, "/pause")
    async with run_bot(**choose_public_address(update_mode)):
        assert await read_winner(group) == "Ana"
        await wait_until(lambda: is_paused(playing), "the room is paused")


@in_each_ordered_way
async def test_only_codes_entered_outside_a_pause_count(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, ben: User, *, update_mode: str, way: str
) -> None:
    await playing.post("/pause")
    await send_code(playing, group, ben, way)
    await group.send(group.owner, "/resume")
    await send_code(playing, group, ana, way)
    async with run_bot(**choose_public_address(update_mode)):
        assert await read_winner(group) == "Ana"


async def test_code_waits_for_a_resume_that_another_process_has_queued(
    inbox: Inbox, playing: Room, group: Chat, ana: User
) -> None:
    services = playing.services
    await playing.post("/pause")
    async with open_inbox(services, group.telegram) as other:
        await other.store(build_updates(group, group.owner, "/resume"))
    await inbox.store(build_updates(group, ana, await playing.secret()))
    await handle_all(services, inbox)
    assert await find_winner(playing) == "Ana"


@in_both_modes
async def test_pause_that_closely_follows_newgame_pauses_the_new_round(
    services: Services, group: Chat, run_bot: RunBot, update_mode: str
) -> None:
    await group.send(group.owner, "/newgame")
    await group.send(group.owner, "/pause")
    room = Room(services, group.id)
    async with run_bot(**choose_public_address(update_mode)):
        await wait_until(lambda: is_paused(room), "the room is paused")
    assert (await room.round()).is_timer_paused


async def test_newgame_that_closely_follows_resume_starts_a_round(
    services: Services, inbox: Inbox, group: Chat
) -> None:
    room = Room(services, group.id)
    await room.post("/pause 5")
    commands = [build_updates(group, group.owner, text)[0] for text in ("/resume", "/newgame")]
    await inbox.store(commands)
    await handle_all(services, inbox)
    assert not await room.is_over()


@pytest.mark.usefixtures("no_api_timeout")
@pytest.mark.parametrize("way", ["typed", "tapped"])
async def test_wrong_guess_is_scored_while_the_admin_lookup_for_a_pause_hangs(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, ben: User, *, way: str
) -> None:
    group.telegram.faults.append(Fault("getChatAdministrators", delay_ms=600_000))
    await group.send(ben, "/pause")
    await send_code(playing, group, ana, way)
    await group.send(ben, await playing.wrong())

    async def count_scored() -> int:
        return (await playing.round()).guess_count

    async with run_bot():
        assert await wait_until(count_scored, "the wrong guess is scored") == 1
    assert not await playing.is_over(), "the code waits for the command"


@pytest.mark.parametrize("way", ["typed", "tapped"])
async def test_copy_does_not_overtake_a_code_that_still_waits_after_a_resume(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User, *, way: str
) -> None:
    services = playing.services
    await playing.post("/pause")
    code = build_updates(group, ana, await playing.secret())
    if way == "tapped":
        code = list(await build_tapped_guess(playing, group, ana))
    await inbox.store(build_updates(group, group.owner, "/resume") + code)
    await playing.post("/resume", message_id=1_000)  # as if the worker crashed after this step
    async with open_inbox(services, group.telegram) as other:
        await other.store(build_updates(group, ben, await playing.wrong()))
        assert await score_all(services) == 1, "a wrong guess doesn't wait"
        await other.store(build_updates(group, ben, await playing.secret()))
    assert await score_all(services) == 0
    await handle_all(services, inbox)
    assert await find_winner(playing) == "Ana"


async def test_round_does_not_expire_while_a_guess_waits_behind_a_resume(
    inbox: Inbox, playing: Room, group: Chat, ana: User, *, pass_time: PassTime
) -> None:
    await playing.post("/pause")
    resume = build_updates(group, group.owner, "/resume")
    await inbox.store(resume + build_updates(group, ana, await playing.secret()))
    await playing.post("/resume", message_id=1_000)
    pass_time(11 * 60_000)
    await end_due_rounds(playing.services)
    await handle_all(playing.services, inbox)
    assert await find_winner(playing) == "Ana"


async def test_code_behind_a_resume_of_a_member_is_rejected_and_can_be_sent_again(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await playing.post("/pause")
    tapped = await build_tapped_guess(playing, group, ben)
    typed = build_updates(group, ben, await playing.secret())
    await inbox.store([*build_updates(group, ben, "/resume"), *tapped, *typed])
    await handle_all(playing.services, inbox)
    assert Reason.PAUSED in [each.reason for each in await playing.messages(Rejection)]
    await playing.post("/resume", message_id=1_000)
    assert await score_all(playing.services) == 0
    await inbox.store([await build_press(group, ben, tapped[-1]["callback_query"]["data"])])
    assert await find_winner(playing) == "Ben"


async def test_rejected_code_does_not_count_after_a_later_resume(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await playing.post("/pause")
    await inbox.store(build_updates(group, ben, await playing.secret()))
    await playing.post("/resume")
    await handle_all(playing.services, inbox)
    assert await score_all(playing.services) == 0


async def test_code_after_resume_counts_although_the_worker_was_stalled(
    inbox: Inbox, playing: Room, group: Chat, ana: User, *, pass_time: PassTime
) -> None:
    await inbox.store(build_updates(group, group.owner, "/pause"))
    await handle_all(playing.services, inbox)
    resume = build_updates(group, group.owner, "/resume")
    await inbox.store([*resume, *build_updates(group, ana, await playing.secret())])
    pass_time(60_000)
    await handle_all(playing.services, inbox)
    assert await find_winner(playing) == "Ana"


# /newgame


@in_each_ordered_way
async def test_newgame_directly_after_the_code_starts_a_round(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, *, update_mode: str, way: str
) -> None:
    await send_code(playing, group, ana, way)
    await group.send(ana, "/newgame")
    async with run_bot(**choose_public_address(update_mode)):
        assert await read_winner(group) == "Ana"
        await group.wait_for("Round 2")


@in_both_modes
async def test_newgame_sent_after_a_deadline_during_downtime_starts_a_round(
    playing: Room, group: Chat, run_bot: RunBot, ana: User, *, update_mode: str
) -> None:
    await build_watermark(playing.services).start()
    await group.send(ana, "/newgame")
    await move_into_the_past(playing, group, sent_s=30, deadline_s=60)
    async with run_bot(**choose_public_address(update_mode)):
        await group.wait_for("Nobody cracked it")
        await group.wait_for("Round 2")


async def test_newgame_sent_before_the_deadline_leaves_time_for_a_later_code(
    inbox: Inbox, playing: Room, group: Chat, ana: User, *, pass_time: PassTime
) -> None:
    newgame = build_updates(group, ana, "/newgame")
    code = build_updates(group, ana, await playing.secret())
    pass_time(20 * 60_000)
    await inbox.store(newgame)
    await handle_all(playing.services, inbox)
    await inbox.store(code)
    assert await find_winner(playing) == "Ana"


async def test_newgame_after_endgame_lets_the_earlier_guesses_count(
    playing: Room, group: Chat, run_bot: RunBot
) -> None:
    for text in (await playing.wrong(), "/endgame", "/newgame"):
        await group.send(group.owner, text)
    async with run_bot():
        assert "1 guess in" in (await group.wait_for("The round was stopped")).text
        await group.wait_for("Round 2")


async def test_command_in_the_same_poll_finds_the_round_that_newgame_has_started(
    inbox: Inbox, playing: Room, group: Chat
) -> None:
    commands = ("/endgame", "/newgame", "/board")
    await inbox.store([build_updates(group, group.owner, text)[0] for text in commands])
    await handle_all(playing.services, inbox)
    assert await playing.messages(Rejection) == []


async def test_newgame_does_not_overtake_a_migration(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    services = playing.services
    await playing.post("/endgame")
    supergroup = group.telegram.supergroup("Friday Friends", ben)
    (notice,) = build_updates(supergroup, ben, "no text for the game")
    notice["message"]["migrate_from_chat_id"] = group.id
    backlog = group_of_chat(supergroup.id)
    await services.updates.of(backlog).pause(backlog)
    await inbox.store([notice, *build_updates(supergroup, ben, "/newgame")])

    async def is_handled() -> bool:
        return await services.updates.count_jobs() == 1

    async with handling(inbox):
        await wait_until(is_handled, "only the backlog is left")
    assert (await Room(services, supergroup.id).round()).number == 2


async def test_private_commands_and_guesses_keep_their_order(
    inbox: Inbox, services: Services, telegram: FakeTelegram, ben: User
) -> None:
    chat = telegram.private(ben)
    room = Room(services, ben.id, is_private=True)
    for texts in (["/newgame", "/pause"], ["/resume", None]):
        batch = [build_updates(chat, ben, text or await room.secret())[0] for text in texts]
        await inbox.store(batch)
        await handle_all(services, inbox)
    assert await room.messages(Rejection) == []
    assert await find_winner(room) == "Ben"
