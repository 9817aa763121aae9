"""An update that a process claimed before /deleteme doesn't store its sender again."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest
from sqlalchemy import select

from bot.telegram.client.api import Json, open_bot
from bot.telegram.inbound.parsing.envelopes import Envelope, UpdateKind, read_envelope
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.core.directory import read_player
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.queues.updates import group_of_chat, urgent_group_of_chat
from engine.store.tables import metadata
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.room import Room, score_all
from testbed.waiting import wait_until
from tests.bot.running import InboxWithWorker, make_settings
from tests.bot.telegram.inbound.entry import build_press, build_updates
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.databases import on_both
from tests.support.services import PassTime

Handle = Callable[[Envelope], Awaitable[None]]


@pytest.fixture
async def handle(services: Services, telegram: FakeTelegram) -> AsyncIterator[Handle]:
    """Handle an update as the worker does once it has claimed it."""
    async with open_bot(make_settings(telegram)) as bot:
        await bot.initialize()
        worker = InboxWithWorker(services, bot).worker

        async def handle_claimed(envelope: Envelope) -> None:
            is_urgent = envelope.kind is UpdateKind.ADMIN_COMMAND
            find_group = urgent_group_of_chat if is_urgent else group_of_chat
            await worker._handle_batch(find_group(envelope.tg_chat_id), [envelope])

        yield handle_claimed
        await services.background.cancel()


def receive(services: Services, update: Json) -> Envelope:
    return read_envelope(update).add_metadata(UpdateMetadata(services.clock.now_ms()))


async def delete(room: Room, user: User, pass_time: PassTime) -> None:
    pass_time(1)
    await press_delete(room, Account(user.id, user.first_name))
    await finish_deletions(room.services)


async def assert_forgotten(services: Services, user: User) -> None:
    await score_all(services)
    async with services.database.reading() as sql:
        for table in metadata.sorted_tables:
            rows = str((await sql.execute(select(table))).all())
            assert not re.search(rf"\b({user.first_name}|{user.id})\b", rows), table.name


@on_both
async def test_deletion_during_slow_membership_check_stays_done(
    playing: Room, handle: Handle, group: Chat, ben: User, pass_time: PassTime
) -> None:
    is_asked = asyncio.Event()
    may_respond = asyncio.Event()
    handlers = group.telegram.methods._methods
    get_chat_member = handlers["getChatMember"]

    async def respond_late(parameters: Json) -> object:
        is_asked.set()
        await may_respond.wait()
        return await get_chat_member(parameters)

    handlers["getChatMember"] = respond_late
    press = receive(playing.services, await build_press(group, ben, "/today"))
    handling = asyncio.ensure_future(handle(press))
    await wait_until(is_asked.is_set, "the membership check has begun")
    await delete(playing, ben, pass_time)
    may_respond.set()
    await handling
    await assert_forgotten(playing.services, ben)


@pytest.mark.parametrize(
    "text", ["/today", "/newgame", "/help", "/settings Asia/Tokyo", "🍎🍌🍇🍓"]
)
async def test_private_message_from_before_deletion_is_dropped(
    room: Room, handle: Handle, telegram: FakeTelegram, ben: User, pass_time: PassTime, *, text: str
) -> None:
    (update,) = build_updates(telegram.private(ben), ben, text)
    message = receive(room.services, update)
    await delete(room, ben, pass_time)
    await handle(message)
    await assert_forgotten(room.services, ben)


async def test_group_updates_from_before_deletion_are_dropped(
    playing: Room, handle: Handle, group: Chat, pass_time: PassTime
) -> None:
    admin = group.telegram.user("Zelda")
    await group.set_status(admin, "administrator")
    updates = [await build_press(group, admin, "/resume")]
    for text in (await playing.wrong(), "/g 🍎", "/me", "/pause"):
        updates += build_updates(group, admin, text)
    envelopes = [receive(playing.services, update) for update in updates]
    await delete(playing, admin, pass_time)
    for envelope in envelopes:
        await handle(envelope)
    await assert_forgotten(playing.services, admin)


async def test_player_can_return_immediately_after_deletion(
    playing: Room, handle: Handle, group: Chat, ben: User, pass_time: PassTime
) -> None:
    await delete(playing, ben, pass_time)
    (guess,) = build_updates(group, ben, await playing.wrong())
    await handle(receive(playing.services, guess))
    await score_all(playing.services)
    assert await read_player(playing.services, ben.id) is not None
