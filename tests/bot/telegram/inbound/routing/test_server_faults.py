"""A fault in Redis or the database neither loses a guess nor stops the other chats."""

import json
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from redis.asyncio import Redis
from sqlalchemy import text

from bot.telegram.inbound.routing.drafts import DraftEdit, Drafts, Edit
from bot.telegram.inbound.routing.inbox import Inbox
from engine import redis_keys
from engine.game.messages import Reason, Rejection
from engine.game.model import ChatLocation
from engine.game.operations import RoomFilter
from engine.game.request_id import Press
from engine.ids import RoundId
from engine.lanes import ReplicationError
from engine.service.operators.overview import read_overview
from testbed.fake_telegram import Chat, User
from testbed.room import Room, score_all
from tests.bot.telegram.inbound.entry import build_tapped_guess, build_updates, handle_all
from tests.support.bugs import capture_logs
from tests.support.databases import on_both

pytestmark = pytest.mark.slow_variants


@on_both
@pytest.mark.parametrize("table", ["rounds", "players"])
async def test_guesses_stay_at_telegram_while_a_table_is_unreachable(
    inbox: Inbox, playing: Room, group: Chat, ben: User, table: str
) -> None:
    async def rename(old: str, new: str) -> None:
        async with playing.services.database.transaction() as sql:
            await sql.execute(text(f"ALTER TABLE {old} RENAME TO {new}"))

    updates = build_updates(group, ben, await playing.wrong())
    updates += await build_tapped_guess(playing, group, ben)
    await rename(table, "away")
    assert not await inbox.store_poll(updates)
    await rename("away", table)
    assert await inbox.store_poll(updates)
    assert await score_all(playing.services) == 2


async def test_tap_and_its_redelivery_fail_without_the_replicas(redis: Redis) -> None:
    edit = DraftEdit(Press(1, "1"), ChatLocation(-1), RoundId("GAM0KHTOWnGLuC"), Edit.ADD, "a", 4)
    for _ in range(2):
        with pytest.raises(ReplicationError):
            await Drafts(redis, replicas=1).apply([edit])


@pytest.mark.parametrize("suffix", ["pending", "turns"])
@pytest.mark.parametrize("queued", [0, 1])
async def test_damaged_key_of_a_room_stops_only_that_room_until_it_is_repaired(
    inbox: Inbox, playing: Room, group: Chat, ben: User, *, suffix: str, queued: int
) -> None:
    services = playing.services
    other_chat = group.telegram.supergroup("Other", ben)
    other = Room(services, other_chat.id)
    await other.post("/newgame")
    await inbox.store(build_updates(group, ben, await playing.wrong(), queued))
    key = f"emq:{{cm}}:g:{(await playing.round()).room_id}:{suffix}"
    await services.redis.set(key, "oops")

    updates = build_updates(group, ben, await playing.wrong())
    with capture_logs() as logs:
        assert await inbox.store(updates + build_updates(other_chat, ben, await other.secret()))
    assert [log["key"] for log in logs if log["event"] == "key_damaged"] == [key]
    await handle_all(services, inbox)
    assert [each.reason for each in await playing.messages(Rejection)] == [Reason.ROOM_FULL]
    await score_all(services)
    assert await other.is_over()
    overview = await read_overview(services, RoomFilter(str(group.id)), limit=1)
    assert len(overview.rooms) == 1

    await services.guesses.audit(repair=True)
    assert await services.guesses.audit() == []
    await inbox.store(build_updates(group, ben, await playing.secret()))
    await score_all(services)
    assert (await playing.round()).guess_count == queued + 1


@pytest.mark.parametrize("is_index", [False, True], ids=["draft", "index"])
@pytest.mark.parametrize(
    "damage",
    [
        lambda redis, key: redis.hset(key, "a", "b"),
        lambda redis, key: redis.set(key, "oops"),
        lambda redis, key: redis.set(key, json.dumps(7)),
    ],
    ids=["hash", "text", "number"],
)
async def test_damaged_draft_is_replaced_and_logged_without_the_user_id(
    inbox: Inbox,
    playing: Room,
    group: Chat,
    ben: User,
    *,
    is_index: bool,
    damage: Callable[[Any, str], Awaitable[object]],
) -> None:
    key = redis_keys.draft(group.id, (await playing.round()).id, ben.id)
    if is_index:
        key = redis_keys.draft_index(group.id, ben.id)
    await damage(playing.services.redis, key)
    with capture_logs() as logs:
        assert await inbox.store(await build_tapped_guess(playing, group, ben))
    assert [log["key"] for log in logs] == [key.replace(str(ben.id), "USER_ID")]
    await score_all(playing.services)
    assert await playing.is_over()
