"""How scoring stores marks and ruled-out emoji, and where they are shown."""

import pytest

from bot.texts.render import Renderer
from bot.texts.translator import code
from engine.game.messages import BoardUpdate, GuessResult
from engine.game.rules import Mark
from engine.service.play import miniapp_views
from engine.service.play.miniapp_views import read_room_view
from testbed.room import BEN, Room, score_all
from tests.engine.service.play.spelling import play, send, spell
from tests.support.databases import on_both

TWO_IN_PLACE = (Mark.IN_PLACE, Mark.IN_PLACE, Mark.ABSENT, Mark.ABSENT)


async def test_miss_count_spans_batches_and_excludes_duplicate_and_unranked_guesses(
    room: Room,
) -> None:
    await room.post("/newgame")
    await play(room, "abef aefg aefg abef")
    await play(room, "aefg aaee aegh")
    assert (await room.board()).marked is None
    await play(room, "aehg")
    board = await room.board()
    assert board.marked is not None
    assert (board.marked.emoji, board.marked.marks) == (await spell(room, "abef"), TWO_IN_PLACE)
    assert board.ruled_out == await spell(room, "ef")
    assert set(board.in_code) == set(await spell(room, "ab"))


async def test_misses_count_in_the_order_of_arrival_within_a_batch(room: Room) -> None:
    """In round-robin order, Ben's guess would be second and Ana's next guess would not beat it."""
    await room.post("/newgame")
    await send(room, "aefg abeg")
    await send(room, "abef", BEN)
    await send(room, "abeh abfe abge")
    await score_all(room.services)
    board = await room.board()
    assert board.marked is not None
    assert board.best is not None
    assert board.marked.emoji == board.best.emoji == await spell(room, "abeg")
    announced = [answer for answer in await room.messages(GuessResult) if answer.marked]
    assert [answer.guess.emoji for answer in announced] == [await spell(room, "abfe")]


async def test_hinted_guess_is_listed_once_even_if_it_is_the_latest(room: Room) -> None:
    await room.post("/newgame")
    room_id = (await room.round()).room_id
    await room.services.guesses.of(room_id).limit(room_id, ceiling=1)  # forces round-robin order
    await send(room, "aefg aegh aehg aehf")
    await send(room, "abef", BEN)
    await score_all(room.services)
    board = await room.board()
    assert board.marked is not None
    html = Renderer().render_board(board, await room.messages(GuessResult))
    assert html.count(code(board.marked.emoji)) == 1


@on_both
async def test_hinted_guess_stays_visible_after_many_better_guesses(
    room: Room, monkeypatch: pytest.MonkeyPatch
) -> None:
    await room.post("/newgame")
    await play(room, "efga efha egfa egha efag eafg aefg aefb aebf abef abec")
    marked = await spell(room, "efga")
    board = await room.board()
    assert board.marked is not None
    assert board.marked.emoji == marked
    round_ = await room.round()
    monkeypatch.setattr(miniapp_views, "MAX_BEST_GUESSES", 2)
    for limit in (500, 2):
        monkeypatch.setattr(miniapp_views, "MAX_LISTED_GUESSES", limit)
        view = (await read_room_view(room.services, round_.room_id)).round
        assert view is not None
        (listed,) = view.marked
        assert round_.theme.emoji_of(listed.emoji_ids) == marked
        assert listed.marks == (Mark.ABSENT, Mark.ABSENT, Mark.ABSENT, Mark.ELSEWHERE)
        assert view.ruled_out == listed.emoji_ids[:3]
        assert not any(guess.marks for guess in view.guesses)


@pytest.mark.parametrize("guess", ["aehg", "gghh"], ids=["marks", "zero"])
async def test_typed_guess_that_produces_a_clue_updates_the_board(room: Room, guess: str) -> None:
    await room.post("/newgame")
    await play(room, "abef")
    edits = len(await room.messages(BoardUpdate))
    await play(room, "aefg aegh")
    assert len(await room.messages(BoardUpdate)) == edits
    await play(room, guess)
    assert len(await room.messages(BoardUpdate)) == edits + 1


async def test_hints_require_no_extra_sql_queries(room: Room, statements: list[str]) -> None:
    await room.post("/newgame")
    await play(room, "abef aefg")
    costs = []
    for guess in ("aegh", "aehg"):
        await send(room, guess)
        statements.clear()
        await score_all(room.services)
        costs.append(len(statements))
    assert (await room.round()).clues.marked
    assert costs[0] == costs[1]
