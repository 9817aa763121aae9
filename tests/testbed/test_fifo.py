"""The game's rules hold in FIFO mode too, where all rooms share one group of the guess queue."""

from collections.abc import AsyncIterator

import pytest

from bot.composition.services import open_services
from bot.runtime.queues import GUESS_QUEUE
from bot.settings import load_settings
from engine.game.messages import RoundOver
from engine.service.core.context import Services
from testbed.fifo import FifoLanes, replace_queues
from testbed.room import ANA, Room, score_all


@pytest.fixture
async def services(redis_url: str, migrated_database_url: str) -> AsyncIterator[Services]:
    with replace_queues({GUESS_QUEUE: FifoLanes}):
        async with open_services(load_settings(), redis_url, migrated_database_url) as opened:
            (queue,) = opened.guesses.queues
            assert isinstance(queue, FifoLanes)
            await queue.switch(is_fifo=True)
            yield opened


async def test_queued_correct_guess_wins_despite_endgame(room: Room) -> None:
    await room.post("/newgame")
    await room.post(await room.secret(), ANA)
    await room.post("/endgame")
    await score_all(room.services)
    (over,) = await room.messages(RoundOver)
    assert over.winner == "Ana"


async def test_endgame_does_not_wait_for_guesses_of_other_rooms(room: Room) -> None:
    flooding = Room(room.services, -1002)
    await flooding.post("/newgame")
    await flooding.post(await flooding.wrong())
    await room.post("/newgame")
    await room.post("/endgame")
    assert await room.is_over()
