"""The group that floods."""

import itertools
from typing import Final

from demo.chat import list_visible
from demo.friends import read_game
from engine.game.request_id import RequestId, message_request_id
from engine.service.core.context import Services
from testbed.fake_telegram import FakeTelegram

_PLAYER_COUNT: Final = 200


class Flooders:
    """A group whose members type guesses in turns, and never win."""

    def __init__(self, services: Services, telegram: FakeTelegram) -> None:
        players = [telegram.user(f"Player {number + 1}") for number in range(_PLAYER_COUNT)]
        self._services = services
        self._players = itertools.cycle(players)
        self.chat = telegram.supergroup("Flooders", *players)

    async def ask_for_round(self) -> None:
        await self.chat.send(self.chat.owner, "/newgame classic 1440")

    async def type_guesses(self, count: int) -> list[RequestId]:
        """Send guesses all at once. Send none if the room is paused or has no round."""
        room, round_ = await read_game(self._services, self.chat)
        if room is None or round_ is None or room.is_paused:
            return []
        self._forget_messages()
        (emoji,) = round_.theme.emoji_of(round_.keyboard[:1])
        guess = emoji * round_.size.places  # it is scored, but can't win
        players = itertools.islice(self._players, count)
        messages = [await self.chat.send(player, guess) for player in players]
        return [message_request_id(self.chat.id, message.id) for message in messages]

    def _forget_messages(self) -> None:
        """Save memory: the bot needs only the messages that it may still edit or delete."""
        self.chat.sent.clear()
        bot = self.chat.telegram.bot
        kept = [each for each in list_visible(self.chat) if each.sender is bot]
        self.chat.messages = {each.id: each for each in kept}
