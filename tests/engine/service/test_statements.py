"""How many statements a guess costs on PostgreSQL, without BEGIN and COMMIT."""

from testbed.room import Room, score_all
from tests.support.databases import on_postgres

pytestmark = on_postgres


async def test_guess_takes_one_query_to_enqueue_and_four_to_score(
    statements: list[str], room: Room
) -> None:
    await room.post("/newgame")
    guess = await room.wrong()
    await room.post(guess)  # creates the player

    statements.clear()
    await room.post(guess)
    assert len(statements) == 1

    statements.clear()
    await score_all(room.services)
    assert len(statements) == 4
