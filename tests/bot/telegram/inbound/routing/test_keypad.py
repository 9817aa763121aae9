"""Taps are applied during intake: in order, once, and without waiting for a lock."""

import asyncio
import json
from collections.abc import Sequence

import pytest
from sqlalchemy import text

from bot.runtime import old_taps
from bot.settings import load_settings
from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.envelopes import read_envelope
from bot.telegram.inbound.routing.inbox import Inbox
from bot.telegram.inbound.routing.update_queue import build_job
from engine import redis_keys
from engine.game.messages import RoundOver
from engine.game.model import Account
from engine.service.core.chats import close_chat
from engine.service.core.directory import read_room_at
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.operators.actions import set_room_limits
from engine.service.play import intake
from testbed.fake_telegram import Chat, User
from testbed.room import OLGA, Room, score_all
from tests.bot.telegram.inbound.entry import (
    build_press,
    build_tapped_guess,
    build_updates,
    handle_all,
    open_inbox,
)
from tests.support.databases import on_both


async def tap_wrong_guess(room: Room, chat: Chat, user: User) -> list[Json]:
    *emoji, guess = await build_tapped_guess(room, chat, user)
    return [*reversed(emoji), guess]


async def read_result(room: Room) -> tuple[str | None, int]:
    await score_all(room.services)
    (over,) = await room.messages(RoundOver)
    return over.winner, over.guesses


async def read_toast(chat: Chat, press: Json) -> str:
    return await chat.telegram.presses[press["callback_query"]["id"]].answer


async def test_guesses_survive_a_crash_after_their_drafts_were_saved(
    inbox: Inbox, playing: Room, group: Chat, ben: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def crash(*_: object) -> None:
        raise ConnectionError

    batch = await tap_wrong_guess(playing, group, ben)
    batch += await build_tapped_guess(playing, group, ben)
    with monkeypatch.context() as patch:
        patch.setattr(intake, "enqueue", crash)
        assert not await inbox.store(batch)
    async with open_inbox(playing.services, group.telegram) as successor:
        assert await successor.store(batch)
    assert await read_result(playing) == ("Ben", 2)


async def test_two_processes_with_overlapping_batches_count_each_guess_once(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    batch = await tap_wrong_guess(playing, group, ben)
    batch += await build_tapped_guess(playing, group, ben)
    async with open_inbox(playing.services, group.telegram) as other:
        await asyncio.gather(inbox.store(batch[:7]), other.store(batch), inbox.store(batch[:3]))
    assert await read_result(playing) == ("Ben", 2)


async def test_two_processes_with_different_presses_of_guess_send_the_draft_once(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    *emoji, guess = await tap_wrong_guess(playing, group, ben)
    again = await build_press(group, ben, guess["callback_query"]["data"])
    await inbox.store(emoji)
    async with open_inbox(playing.services, group.telegram) as other:
        await asyncio.gather(inbox.store([guess]), other.store([again]))
    assert await score_all(playing.services) == 1


async def test_redelivered_winning_press_is_not_told_that_it_was_late(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    presses = await build_tapped_guess(playing, group, ben)
    await inbox.store(presses)
    await score_all(playing.services)
    await inbox.store(presses[-1:])
    await asyncio.gather(*playing.services.background._tasks)
    assert not group.telegram.presses[presses[-1]["callback_query"]["id"]].answer.done()


async def test_draft_can_be_sent_again_after_the_room_was_full(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    services = playing.services
    await set_room_limits(services, OLGA, (await playing.round()).room_id, {"player_cap": 1})
    presses = await build_tapped_guess(playing, group, ben)
    await inbox.store([*build_updates(group, ben, await playing.wrong()), *presses])
    assert "I still have 1 guess to score" in await read_toast(group, presses[-1])
    await score_all(services)
    await inbox.store([await build_press(group, ben, presses[-1]["callback_query"]["data"])])
    assert await read_result(playing) == ("Ben", 2)


async def test_tapped_guess_reopens_an_unreachable_chat(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await close_chat(playing.services, group.id)
    await inbox.store(await build_tapped_guess(playing, group, ben))
    await handle_all(playing.services, inbox)
    room = await read_room_at(playing.services, playing.location)
    assert room is not None
    assert not room.is_unreachable
    assert await read_result(playing) == ("Ben", 1)


@on_both
@pytest.mark.parametrize("former_name", [None, "Benjamin"], ids=["new", "renamed"])
async def test_intake_does_not_wait_for_a_stalled_writer_that_has_locked_the_players(
    inbox: Inbox, playing: Room, group: Chat, ana: User, ben: User, *, former_name: str | None
) -> None:
    services = playing.services
    await playing.post(await playing.wrong(), Account(ana.id, "Ana"))
    if former_name is not None:
        await playing.post(await playing.wrong(), Account(ben.id, former_name))
    await score_all(services)
    presses = await build_tapped_guess(playing, group, ben)
    copy = build_updates(group, ana, await playing.secret())
    async with services.database.transaction() as sql:
        if services.database.is_postgresql:
            await sql.execute(text("LOCK TABLE players IN EXCLUSIVE MODE"))
        assert await inbox.store([*presses, *copy])
        assert await services.guesses.count_jobs() == 2
    winner, _ = await read_result(playing)
    assert winner == "Ben"


async def queue_as_in_0_21(room: Room, presses: Sequence[Json]) -> None:
    received = UpdateMetadata(received_ms=room.services.clock.now_ms())
    jobs = [build_job(read_envelope(press).add_metadata(received)) for press in presses]
    await room.services.updates.enqueue_many(jobs)


async def test_new_taps_do_not_overtake_those_that_the_previous_version_has_queued(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    services = playing.services
    round_ = await playing.round()
    first, second, third, *later = await build_tapped_guess(playing, group, ben)
    draft = [[first["callback_query"]["id"]], False, [round_.secret[0]]]
    await services.redis.set(redis_keys.draft(group.id, round_.id, ben.id), json.dumps(draft))
    await queue_as_in_0_21(playing, [second, third])
    (lanes,) = services.updates.queues
    claimed_by_crashed_process = await lanes.claim(1, 600_000)

    await old_taps.move_to_journal(services.redis, load_settings())
    await inbox.store(later)
    await lanes.release(claimed_by_crashed_process)
    await handle_all(services, inbox)
    assert await read_result(playing) == ("Ben", 1)


async def test_second_press_of_a_rejected_guess_is_not_told_that_it_was_sent(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    presses = await tap_wrong_guess(playing, group, ben)
    again = await build_press(group, ben, presses[-1]["callback_query"]["data"])
    await playing.post("/pause")
    await inbox.store([*presses, again])
    assert await read_toast(group, again) == await read_toast(group, presses[-1])


async def test_redelivery_of_a_rejected_press_does_not_count_the_draft_twice(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    services = playing.services
    await set_room_limits(services, OLGA, (await playing.round()).room_id, {"player_cap": 1})
    await inbox.store(build_updates(group, ben, await playing.wrong()))
    presses = await tap_wrong_guess(playing, group, ben)
    await inbox.store(presses)
    await handle_all(services, inbox)
    assert "I still have" in await read_toast(group, presses[-1])
    await score_all(services)
    async with open_inbox(services, group.telegram) as successor:
        await successor.store(presses)  # the first process crashed before its next poll
        await score_all(services)
        await successor.store(
            [await build_press(group, ben, presses[-1]["callback_query"]["data"])]
        )
        await score_all(services)
    assert (await playing.round()).guess_count == 2
