"""Simulated members solve the daily puzzle, to demonstrate the group results card."""

import asyncio
import itertools
from typing import Final

from bot.texts.render import Renderer
from demo.chat import list_visible
from demo.friends import read_game, read_toast
from engine.service.core.context import Services
from testbed.fake_telegram import Chat, Message, User

_REACTION_S: Final = 3
_WRONG_GUESSES: Final = (3, 2, 3)


class DailySolvers:
    """Makes one more simulated member solve the daily puzzle whenever a results card is posted."""

    def __init__(self, services: Services, chat: Chat, friends: list[User]) -> None:
        self._services = services
        self._chat = chat
        self._waiting = list(zip(friends, _WRONG_GUESSES, strict=True))
        self._button = Renderer().text("button_today")
        self._seen_card: Message | None = None

    async def take_turn(self) -> None:
        cards = [each for each in list_visible(self._chat) if each.labels[:1] == [self._button]]
        if not cards or cards[-1] is self._seen_card or not self._waiting:
            return
        self._seen_card = cards[-1]
        await asyncio.sleep(_REACTION_S)
        friend, wrong_guesses = self._waiting.pop(0)
        await read_toast(await self._chat.press(friend, self._seen_card, self._button))
        await self._solve(friend, wrong_guesses)

    async def _solve(self, friend: User, wrong_guesses: int) -> None:
        private = self._chat.telegram.private(friend)
        await private.send(friend, "/today")
        await private.wait_for("🧩")
        _, daily = await read_game(self._services, private)
        assert daily is not None  # noqa: S101 - it has a board
        rows = itertools.permutations(daily.secret)  # the first is the code itself
        for row in [*itertools.islice(rows, 1, wrong_guesses + 1), daily.secret]:
            await private.send(friend, "".join(daily.theme.emoji_of(row)))
