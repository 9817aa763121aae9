"""A pause waits briefly for earlier guesses, and our own outages don't use up that wait."""

import json
from collections.abc import Awaitable, Callable

import pytest

from bot.telegram.inbound.handling.pause_order import PauseOrder
from bot.telegram.inbound.parsing.envelopes import Envelope, read_envelope
from bot.telegram.inbound.routing.inbox import Inbox
from engine.game.messages import RoundOver
from engine.lanes import State
from engine.service.core.updates import group_of_chat, urgent_group_of_chat
from testbed.fake_telegram import Chat, User
from testbed.room import Room, score_all
from tests.bot.telegram.inbound.entry import (
    build_crowd_updates,
    build_tapped_guess,
    build_updates,
    handle_all,
)
from tests.support.services import PassTime

IsReady = Callable[[PauseOrder], Awaitable[bool]]


async def read_admin_commands(room: Room, chat: Chat) -> list[Envelope]:
    urgent = urgent_group_of_chat(chat.id)
    jobs = await room.services.updates.of(urgent).inspector.browse(State.WAITING, urgent)
    return [read_envelope(json.loads(job.payload)) for job in jobs]


@pytest.fixture
async def is_ready(inbox: Inbox, playing: Room, group: Chat, ana: User) -> IsReady:
    """Queue a tapped code and then /pause. Return a function that checks if the pause may run."""
    presses = await build_tapped_guess(playing, group, ana)
    await inbox.store([*presses, *build_updates(group, group.owner, "/pause")])
    commands = await read_admin_commands(playing, group)

    async def check(order: PauseOrder) -> bool:
        return await order.count_ready(urgent_group_of_chat(group.id), commands) == 1

    return check


async def test_wait_begins_with_the_first_attempt(
    is_ready: IsReady, playing: Room, pass_time: PassTime
) -> None:
    order = PauseOrder(playing.services, running_groups=set())
    pass_time(60_000)
    assert not await is_ready(order)
    pass_time(500)
    assert await is_ready(order)


async def test_pause_outlasts_the_lease_of_a_crashed_process(
    is_ready: IsReady, playing: Room, pass_time: PassTime
) -> None:
    order = PauseOrder(playing.services, running_groups=set())
    await playing.services.updates.queues[0].claim(100, 600_000)
    assert not await is_ready(order)
    pass_time(4_000)
    assert not await is_ready(order)
    pass_time(10_000)
    assert await is_ready(order)


async def test_pause_does_not_outwait_a_slow_handler_of_this_process(
    is_ready: IsReady, playing: Room, group: Chat, pass_time: PassTime
) -> None:
    order = PauseOrder(playing.services, running_groups={group_of_chat(group.id)})
    await playing.services.updates.queues[0].claim(100, 600_000)
    assert not await is_ready(order)
    pass_time(500)
    assert await is_ready(order)


async def test_wait_for_a_flood_counts_from_receipt(
    is_ready: IsReady, inbox: Inbox, playing: Room, group: Chat, pass_time: PassTime
) -> None:
    for _ in range(30):
        await inbox.store(await build_tapped_guess(playing, group, group.telegram.user("Flooder")))
    pass_time(500)
    assert await is_ready(PauseOrder(playing.services, running_groups=set()))


async def test_queued_pauses_share_one_wait(
    is_ready: IsReady, inbox: Inbox, playing: Room, group: Chat, pass_time: PassTime
) -> None:
    order = PauseOrder(playing.services, running_groups=set())
    await inbox.store(build_updates(group, group.owner, "/pause", 2))
    pass_time(100)
    assert not await is_ready(order)
    pass_time(500)
    commands = await read_admin_commands(playing, group)
    assert await order.count_ready(urgent_group_of_chat(group.id), commands) == 3


async def test_pause_does_not_wait_for_later_guesses_that_another_process_holds(
    is_ready: IsReady, inbox: Inbox, playing: Room, group: Chat, pass_time: PassTime
) -> None:
    await inbox.store(build_crowd_updates(group, await playing.wrong(), people=3, each=1))
    queue = playing.services.updates.queues[0]
    claimed = await queue.claim(100, 600_000)
    await queue.release(job for job in claimed if b"callback_query" in job.payload)
    order = PauseOrder(playing.services, running_groups=set())
    assert not await is_ready(order)
    pass_time(500)
    assert await is_ready(order)


async def test_copy_sent_after_a_pause_does_not_win_among_many_guesses(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User
) -> None:
    presses = await build_tapped_guess(playing, group, ana)
    await inbox.store([*presses, *build_updates(group, group.owner, "/pause")])
    copy = build_updates(group, ben, await playing.secret())
    await inbox.store([*copy, *build_crowd_updates(group, await playing.wrong(), 60, 1)])
    await handle_all(playing.services, inbox)
    await playing.post("/resume")
    await score_all(playing.services)
    assert "Ben" not in [over.winner for over in await playing.messages(RoundOver)]
