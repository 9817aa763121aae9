"""The round-over message names the member who stopped the round."""

import pytest
import sqlalchemy as sa

from bot.texts.names import name_html
from bot.texts.render import Renderer
from engine.game.messages import RoundOver
from engine.game.model import NO_NAME, Account
from engine.service.core.context import Services
from engine.store.tables import rooms
from testbed.room import BEN, Room, score_all
from tests.engine.service.deleting import finish_deletions, press_delete


async def stop_round(room: Room, account: Account | None) -> None:
    await room.post("/newgame", account)
    await room.post("/endgame", account)


async def read_first_line(room: Room) -> str:
    (over,) = await room.messages(RoundOver)
    return Renderer(is_private=room.location.is_private).render(over).splitlines()[0]


async def test_stopper_is_named_until_they_delete_their_data(services: Services) -> None:
    room = Room(services)
    await stop_round(room, BEN)
    assert f"stopped by {name_html('Ben')}." in await read_first_line(room)
    await press_delete(room, BEN)
    await finish_deletions(services)
    assert f"stopped by {name_html(NO_NAME)}." in await read_first_line(room)


@pytest.mark.parametrize(("tg_chat_id", "account"), [(-1, None), (BEN.tg_user_id, BEN)])
async def test_anonymous_admin_and_player_in_a_private_chat_are_not_named(
    services: Services, tg_chat_id: int, account: Account | None
) -> None:
    room = Room(services, tg_chat_id, is_private=tg_chat_id > 0)
    await stop_round(room, account)
    assert await read_first_line(room) == "🏁 The round was stopped. Nobody cracked it."


async def test_stopper_is_named_after_the_queued_guesses_are_scored(services: Services) -> None:
    room = Room(services)
    await room.post("/newgame")
    await room.post(await room.wrong())
    await room.post("/endgame", BEN)
    await score_all(services)
    await room.post("/newgame")
    assert f"stopped by {name_html('Ben')}." in await read_first_line(room)


@pytest.mark.parametrize("is_counting", [False, True])
async def test_deleteme_leaves_no_stopper_id(services: Services, *, is_counting: bool) -> None:
    room = Room(services)
    await room.post("/newgame")
    if is_counting:
        await room.post(await room.wrong())
    await room.post("/endgame", BEN)
    await press_delete(room, BEN)
    await finish_deletions(services)
    assert (await room.round()).stopper_id is None


async def test_deleteme_leaves_no_id_in_a_pause(room: Room) -> None:
    await room.post("/newgame")
    await room.post("/pause", BEN)
    await press_delete(room, BEN)
    await finish_deletions(room.services)
    async with room.services.database.reading() as sql:
        assert set((await sql.execute(sa.select(rooms.c.paused_by_id))).scalars()) == {None}
