"""Transactions lock rooms, then their chat, then a player, then rounds. Other orders deadlock."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from sqlalchemy import Table, select, text

from engine.game.messages import DailyFinished
from engine.game.settings import Setting
from engine.service.core.chats import close_chat, move_chat, reopen_chat
from engine.service.core.context import Services
from engine.service.core.directory import register_player, register_room
from engine.service.daily.groups import join_group
from engine.store import rounds
from engine.store.tables import chats, players, rooms
from testbed.room import ANA, Room, score_all
from testbed.waiting import wait_until
from tests.engine.service.daily.playing import private_chat
from tests.support.databases import on_postgres

Work = Callable[[Room], Coroutine[Any, Any, object]]

pytestmark = on_postgres


async def wait_until_blocked(services: Services) -> None:
    async def is_blocked() -> bool:
        async with services.database.reading() as sql:
            found = await sql.execute(text("SELECT 1 FROM pg_locks WHERE NOT granted"))
            return found.first() is not None

    await wait_until(is_blocked, "a transaction waits for a lock")


async def assert_order(room: Room, work: Work, first: Table, second: Table) -> None:
    """While ``work`` waits for a row of the first table, it must hold none of the second."""
    async with room.services.database.transaction() as sql:
        await sql.execute(select(first).with_for_update(key_share=True))
        task = asyncio.create_task(work(room))
        await wait_until_blocked(room.services)
        rows = await sql.execute(select(second))
        free = await sql.execute(select(second).with_for_update(key_share=True, skip_locked=True))
        is_free = len(free.all()) == len(rows.all())
    await task
    assert is_free


async def test_rooms_are_locked_before_their_chat(services: Services, room: Room) -> None:
    tg_chat_id = room.location.tg_chat_id
    await room.post("/newgame")
    await close_chat(services, tg_chat_id)
    await assert_order(room, lambda _: reopen_chat(services, tg_chat_id), rooms, chats)
    await assert_order(room, lambda _: move_chat(services, tg_chat_id, -100_500), rooms, chats)


async def test_chat_is_locked_before_the_player(services: Services, room: Room) -> None:
    private = private_chat(services, ANA)
    for chat in (room, private):
        await chat.post("/help")
    await register_player(services, ANA)
    cases: list[tuple[Room, Work]] = [
        (room, lambda group: join_group(services, group.location, ANA)),
        (room, lambda group: group.post("/pause 5")),
        (private, lambda chat: chat.choose(Setting.LANGUAGE, "ru")),
        (private, lambda chat: chat.choose(Setting.ZONE, "Asia/Tokyo")),
    ]
    for chat, work in cases:
        await assert_order(chat, work, chats, players)


async def test_guess_counts_while_daily_puzzle_moves_to_another_topic(services: Services) -> None:
    private = private_chat(services, ANA)
    topic = await register_room(services, Room(services, 1, thread_id=7, is_private=True).location)
    await private.post("/today")
    daily = await private.round()
    await private.post(await private.secret())
    async with services.database.transaction() as sql:
        await rounds.update(sql, daily.id, room_id=topic.id)  # as /today does there
        scoring = asyncio.create_task(score_all(services))
        await wait_until_blocked(services)
    await scoring
    assert await private.messages(DailyFinished)
