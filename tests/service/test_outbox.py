from __future__ import annotations

import pytest
from sqlalchemy import update

from bot.texts.render import Writer
from engine.game.messages import BoardUpdate, Top
from engine.service.services import Services
from engine.store.tables import outbox
from tests.service.room import Room, contents, score_all, unsent

pytestmark = pytest.mark.parametrize("migrated_database_url", ["sqlite"], indirect=True)


async def test_a_reveal_ends_the_wait_of_its_chat(services: Services, room: Room) -> None:
    await room.post("/newgame")
    board = await services.messages.claim(1, 30_000)
    await services.messages.complete(board)
    chat = board[0].group
    await services.messages.of(chat).hold(chat, 60_000)
    await room.post(await room.wrong())
    await score_all(services)
    assert not await services.messages.claim(10, 30_000, one_group=True)
    await room.post(await room.secret())
    await score_all(services)
    assert await services.messages.claim(10, 30_000, one_group=True)


_OLD_GUESS = '{"emoji":["🍎","🍐","🍊","🍋"],"points":240,"name":"Ana"}'


@pytest.mark.parametrize(
    "body",
    [
        f'{{"guess":{_OLD_GUESS},"outcome":"best","kind":"answer"}}',
        f'{{"name":"Ana","best":[{_OLD_GUESS}],"guesses":1,"wins":0,"kind":"profile"}}',
        '{"change":"paused","name":"Ana","by_operator":false,"ceiling":null,"kind":"room_changed"}',
        (
            '{"reason":"cracked","winner":"Ana","secret":["🍎","🍐","🍊","🍋"],'
            '"codes":["0000","0100","0200","0300"],"nonce":"00","commitment":"31","guesses":9,'
            '"duration_ms":240000,"players":[{"name":"Ana","guesses":9,"best_points":400}],'
            '"next_size":"normal","records":["fastest"],"days":2,"player_count":1,'
            '"kind":"round_over"}'
        ),
    ],
)
async def test_a_message_that_an_older_version_left_can_be_sent(room: Room, body: str) -> None:
    await room.post("/rules")
    async with room.services.database.transaction() as sql:
        await sql.execute(update(outbox).values(body=body))
    (content,) = contents(await unsent(room.services))
    assert "Ana" in Writer().write(content)


async def test_a_message_that_this_version_cannot_read_stops_no_other(room: Room) -> None:
    """A bot of another version may write it while an upgrade runs."""
    await room.post("/rules")
    async with room.services.database.transaction() as sql:
        await sql.execute(update(outbox).values(body='{"change":"moved","kind":"room_changed"}'))
    await room.post("/top")
    assert contents(await unsent(room.services)) == [BoardUpdate(), Top(())]
