"""Each chat has an allowance of rejected guesses that reach a handler. The rest are dropped."""

import pytest

from bot.telegram.client.api import Json
from bot.telegram.inbound.routing import update_queue
from bot.telegram.inbound.routing.inbox import Inbox
from bot.telegram.inbound.routing.update_queue import REJECTED_GUESSES_BURST
from engine.game.messages import Reason, Rejection
from engine.game.model import Account
from engine.service.admin.pause import end_due_pauses
from engine.service.core.chats import close_chat
from engine.service.core.context import Services
from engine.service.operators.actions import drain_updates, set_room_limits, set_room_pause
from testbed.fake_telegram import Chat, User
from testbed.room import OLGA, Room, score_all
from tests.bot.telegram.inbound.entry import (
    build_crowd_updates,
    build_updates,
    handle_all,
    read_counter,
)
from tests.support.services import PassTime

EXCESS = 20


@pytest.fixture(autouse=True)
def no_refill(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the burst but stop the refill, so that the counts don't depend on timing."""
    rate = f"1 per hour burst {REJECTED_GUESSES_BURST}"
    monkeypatch.setattr(update_queue, "_REJECTED_GUESSES", rate)


def build_flood(chat: Chat, text: str) -> list[Json]:
    return build_crowd_updates(chat, text, people=(REJECTED_GUESSES_BURST + EXCESS) // 10, each=10)


def count_dropped(services: Services) -> float:
    return read_counter(services, "rejections", bound="rejected_guesses")


async def use_up_allowance(inbox: Inbox, room: Room, chat: Chat) -> None:
    await inbox.store(build_flood(chat, "/g nonsense"))
    assert count_dropped(room.services) == EXCESS
    await drain_updates(room.services, OLGA, (await room.round()).room_id)


@pytest.mark.parametrize("cause", ["admin pause", "operator pause", "invalid", "no round"])
async def test_rejected_guesses_beyond_the_allowance_are_counted_and_dropped(
    services: Services, inbox: Inbox, playing: Room, group: Chat, cause: str
) -> None:
    guess = await playing.wrong()
    match cause:
        case "admin pause":
            await playing.post("/pause")
        case "operator pause":
            await set_room_pause(services, OLGA, (await playing.round()).room_id, is_paused=True)
        case "invalid":
            guess = "/g nonsense"
        case "no round":
            await playing.post("/endgame")
            guess = f"/g {guess}"
    await inbox.store(build_flood(group, guess))
    assert await services.updates.count_jobs() == REJECTED_GUESSES_BURST
    assert count_dropped(services) == EXCESS


async def test_full_room_is_told_that_it_is_full(
    services: Services, inbox: Inbox, playing: Room, group: Chat
) -> None:
    room_id = (await playing.round()).room_id
    await set_room_limits(services, OLGA, room_id, {"player_cap": 1})
    flood = build_updates(group, group.owner, await playing.wrong(), REJECTED_GUESSES_BURST + 5)
    await inbox.store(flood)
    assert count_dropped(services) == 4
    await handle_all(services, inbox)
    assert [each.reason for each in await playing.messages(Rejection)] == [Reason.ROOM_FULL]


async def test_used_up_allowance_affects_no_valid_guess_command_or_other_chat(
    services: Services, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await use_up_allowance(inbox, playing, group)
    updates = build_updates(group, ben, await playing.wrong()) + build_updates(group, ben, "/top")
    updates += build_updates(group.telegram.private(ben), ben, "/g nonsense")
    await inbox.store(updates)
    assert await services.updates.count_jobs() == 2
    assert await score_all(services) == 1


async def test_rejected_guess_is_handled_before_a_later_command_of_its_sender(
    services: Services, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await playing.post("/endgame")
    guess = f"/g {await playing.wrong()}"
    await inbox.store(build_updates(group, ben, guess) + build_updates(group, ben, "/newgame"))
    await handle_all(services, inbox)
    assert [each.reason for each in await playing.messages(Rejection)] == [Reason.NO_ROUND]


async def test_guesses_in_the_same_poll_as_resume_count_even_after_a_flood(
    services: Services, inbox: Inbox, playing: Room, group: Chat
) -> None:
    await playing.post("/pause")
    await use_up_allowance(inbox, playing, group)
    guesses = build_crowd_updates(group, await playing.wrong(), people=20, each=10)
    await inbox.store([*build_updates(group, group.owner, "/resume"), *guesses])
    assert await services.updates.count_jobs() == 201


async def test_resume_from_a_known_non_admin_does_not_restore_the_allowance(
    services: Services, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await inbox.store(build_updates(group, ben, "/resume"))
    await handle_all(services, inbox)  # looks up the admins
    await use_up_allowance(inbox, playing, group)
    await inbox.store(build_updates(group, ben, "/resume") + build_updates(group, ben, "/g what"))
    assert count_dropped(services) == EXCESS + 1


async def test_guess_counts_if_a_timed_pause_has_run_out_but_is_not_lifted_yet(
    services: Services, inbox: Inbox, playing: Room, group: Chat, pass_time: PassTime
) -> None:
    await playing.post("/pause 1")
    await use_up_allowance(inbox, playing, group)
    pass_time(60_000)
    await inbox.store(build_updates(group, group.owner, await playing.wrong()))
    await end_due_pauses(services)
    await handle_all(services, inbox)
    assert await score_all(services) == 1


async def test_guess_reaches_a_handler_to_reopen_an_unreachable_chat(
    services: Services, inbox: Inbox, playing: Room, group: Chat
) -> None:
    await use_up_allowance(inbox, playing, group)
    await close_chat(services, group.id)
    await inbox.store(build_updates(group, group.owner, await playing.wrong()))
    assert await services.updates.count_jobs() + await services.guesses.count_jobs() == 1


async def test_ignored_member_does_not_use_the_allowance(
    services: Services, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await playing.post("/ignore", replied_to=Account(ben.id, "Ben"))
    await inbox.store(build_updates(group, ben, "/g nonsense", REJECTED_GUESSES_BURST))
    await inbox.store(build_updates(group, group.owner, "/g nonsense"))
    assert await services.updates.count_jobs() == 1


async def test_burst_of_explicit_guesses_right_after_a_migration_counts(
    services: Services, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    supergroup = group.telegram.supergroup("Friday Friends", ben)
    (notice,) = build_updates(supergroup, ben, "no text for the game")
    notice["message"]["migrate_from_chat_id"] = group.id
    await inbox.store([notice, *build_flood(supergroup, f"/g {await playing.wrong()}")])
    assert await score_all(services) == REJECTED_GUESSES_BURST + EXCESS
