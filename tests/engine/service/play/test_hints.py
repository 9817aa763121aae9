from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from bot.texts.render import Renderer
from engine.game.messages import Hint
from engine.game.model import Account
from engine.service.play.hints import choose_hint
from engine.service.play.miniapp_views import read_room_view
from tests.support.room import ANA, BEN, Room, score_all

pytestmark = pytest.mark.parametrize("migrated_database_url", ["postgres"], indirect=True)

PassTime = Callable[[int], None]


async def _guess(room: Room, player: Account, count: int, guess: str | None = None) -> None:
    """Repeat a guess, by default one that scores no points."""
    for _ in range(count):
        await room.post(guess or await room.wrong(), player)
    await score_all(room.services)


async def test_a_stuck_room_gets_two_hints_two_minutes_apart(
    room: Room, pass_time: PassTime
) -> None:
    await room.post("/newgame")
    await _guess(room, ANA, 10)
    assert not await room.messages(Hint), "nobody else plays"
    await _guess(room, BEN, 1)
    (hint,) = await room.messages(Hint)
    assert hint.emoji not in await room.secret()
    await _guess(room, BEN, 9)
    await _guess(room, ANA, 1)
    assert len(await room.messages(Hint)) == 1, "two minutes must pass"
    pass_time(120_000)
    await _guess(room, BEN, 1)
    pass_time(120_000)
    await _guess(room, ANA, 10)
    await _guess(room, BEN, 10)
    hints = tuple(each.emoji for each in await room.messages(Hint))
    assert len(set(hints)) == len(hints) == 2
    board = await room.board()
    assert board.hints == hints
    assert "".join(hints) in Renderer().render_board(board)
    round_ = await room.round()
    view = await read_room_view(room.services, round_.room)
    assert view.round is not None
    assert view.round.hints == round_.hints
    assert round_.theme.emoji_of(round_.hints) == hints


async def test_room_that_makes_progress_gets_no_hint(room: Room) -> None:
    await room.post("/newgame")
    await _guess(room, ANA, 9)
    await _guess(room, BEN, 1, await room.wrong(1))
    await _guess(room, ANA, 9)
    assert not await room.messages(Hint)
    await _guess(room, BEN, 1, await room.secret())
    assert not await room.messages(Hint)


async def test_guesses_with_repeated_emoji_trigger_no_hint(room: Room) -> None:
    await room.post("/newgame")
    probe = (await room.wrong())[0] * 4
    for player in (ANA, BEN):
        await _guess(room, player, 20, probe)
    assert not await room.messages(Hint)


async def test_a_hint_tells_nothing_about_other_emoji(room: Room) -> None:
    await room.post("/newgame")
    round_ = await room.round()
    chosen = {choose_hint(round_, random.Random(seed)) for seed in range(100)}
    assert chosen == set(round_.keyboard) - set(round_.secret)
