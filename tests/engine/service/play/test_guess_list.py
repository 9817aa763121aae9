"""What /guesses lists."""

from collections.abc import Callable
from itertools import permutations

from bot.texts.daily import render_title
from bot.texts.render import Renderer
from engine.game.days import DAY_MS
from engine.game.messages import GuessList
from engine.game.rules import Mark
from engine.service.workers.maintenance import Maintenance
from testbed.room import ANA, BEN, Room, score_all
from tests.engine.service.daily.playing import play_from, private_chat
from tests.engine.service.deleting import press_delete
from tests.engine.service.play.spelling import play, send, spell
from tests.support.databases import on_both


async def ask(room: Room) -> GuessList:
    await room.post("/guesses")
    return (await room.messages(GuessList))[-1]


@on_both
async def test_each_counted_guess_is_listed_once_with_the_best_first(room: Room) -> None:
    await room.post("/newgame")
    await play(room, "aefg abcc abef")
    await send(room, "abef abcd abce", BEN)  # a repeat, the code, and a late guess
    await score_all(room.services)
    answer = await ask(room)
    assert answer.total == 5
    assert [(guess.emoji, guess.points, guess.name) for guess in answer.guesses] == [
        (await spell(room, "abcd"), 400, "Ben"),
        (await spell(room, "abef"), 200, "Ana"),
        (await spell(room, "aefg"), 100, "Ana"),
        (await spell(room, "abcc"), 380, "Ana"),
    ]


async def test_guess_list_includes_hinted_guesses_outside_the_top_twenty(room: Room) -> None:
    await room.post("/newgame")
    await play(room, "efga efha egfa egha")
    for absent in permutations("efgh", 3):
        await play(room, "a" + "".join(absent))
    first, *others, last = (await ask(room)).guesses
    assert first.marks == (Mark.IN_PLACE, Mark.ABSENT, Mark.ABSENT, Mark.ABSENT)
    assert [(guess.points, guess.marks) for guess in others] == [(100, ())] * 19
    assert last.marks == (Mark.ABSENT, Mark.ABSENT, Mark.ABSENT, Mark.ELSEWHERE)


async def test_guess_list_breaks_ties_the_same_way_as_the_board(room: Room) -> None:
    await room.post("/newgame")
    room_id = (await room.round()).room_id
    await room.services.guesses.of(room_id).limit(room_id, ceiling=1)  # forces round-robin order
    await send(room, "aefg abef")
    await send(room, "abeg", BEN)
    await score_all(room.services)
    assert (await ask(room)).guesses[0] == (await room.board()).best


async def test_guess_list_hides_name_of_ignored_player(room: Room) -> None:
    await room.post("/newgame")
    await send(room, "abef", BEN)
    await play(room, "aefg")
    await room.post("/ignore", replied_to=BEN)
    assert [guess.name for guess in (await ask(room)).guesses] == ["👤", "Ana"]


async def test_account_deletion_removes_name_from_unsent_guess_list(room: Room) -> None:
    await room.post("/newgame")
    await send(room, "abef", BEN)
    await play(room, "aefg")
    await room.post("/guesses")
    await press_delete(room, BEN)
    (answer,) = await room.messages(GuessList)
    assert [guess.name for guess in answer.guesses] == ["👤", "Ana"]


async def test_daily_puzzle_guesses_are_listed_only_in_private_chat(room: Room) -> None:
    await play_from(room, ANA, wrong_guesses=2)
    assert await ask(room) == GuessList()
    answer = await ask(private_chat(room.services, ANA))
    assert [len(guess.marks) for guess in answer.guesses] == [5, 5, 5]
    assert answer.day is not None
    assert render_title(Renderer(), answer.day) in Renderer().render(answer)


async def test_empty_guess_list_gets_an_explanatory_reply(
    room: Room, pass_time: Callable[[int], None]
) -> None:
    assert Renderer().render(await ask(room)) == "There are no guesses to show."
    await room.post("/newgame")
    assert Renderer().render(await ask(room)).endswith("There are no guesses to show.")
    await play(room, "abef abcd")
    pass_time(91 * DAY_MS)
    await Maintenance(room.services).delete_old_guesses()
    assert "2 guesses. That was a while ago" in Renderer().render(await ask(room))
