"""A simulated player, who types or taps wrong guesses in a group's long round."""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from sqlalchemy import select

from engine.game.themes import THEMES, Theme
from engine.ids import ROUND, RoundId
from engine.store.database import Database
from engine.store.tables import rounds
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import find_round_id, live_boards
from testbed.waiting import wait_until

NEW_GAME: Final = "/newgame normal 60"


def draw_wrong_guess(keys: Sequence[str], secret: tuple[str, ...]) -> tuple[str, ...]:
    while True:
        guess = tuple(random.sample(keys, len(secret)))
        if guess != secret:
            return guess


@dataclass(frozen=True, slots=True)
class KnownRound:
    id: RoundId
    theme: Theme
    keyboard: tuple[str, ...]
    secret: tuple[str, ...]


async def read_known_round(database: Database, chat: Chat) -> KnownRound:
    """Read the round that the latest board in ``chat`` belongs to.

    The query uses few columns, because ``CODEMOJEX_BASELINE`` may have an older schema.
    """
    round_id = find_round_id(live_boards(chat)[-1])
    columns = (rounds.c.id, rounds.c.theme, rounds.c.keyboard, rounds.c.secret)
    query = select(*columns).where(rounds.c.id == round_id)
    async with database.reading() as sql:
        row = (await sql.execute(query)).one()
    keyboard = tuple(row.keyboard.split())
    return KnownRound(row.id, THEMES[row.theme], keyboard, tuple(row.secret.split()))


@dataclass(frozen=True, slots=True)
class Player:
    user: User
    chat: Chat
    round: KnownRound

    def draw_wrong_emoji_ids(self) -> tuple[str, ...]:
        return draw_wrong_guess(self.round.keyboard, self.round.secret)

    async def type_emoji_ids(self, emoji_ids: tuple[str, ...]) -> None:
        await self.chat.send(self.user, "".join(self.round.theme.emoji_of(emoji_ids)))

    async def type_guess(self) -> None:
        await self.type_emoji_ids(self.draw_wrong_emoji_ids())

    async def tap_guess(self) -> None:
        """Press the buttons for a guess, and wait for each toast."""
        board = live_boards(self.chat)[-1]
        for data in self._draw_presses():
            press = await self.chat.press(self.user, board, data=data)
            await press.answer

    def _draw_presses(self) -> list[str]:
        """Return the callback data of the presses for a wrong guess."""
        buttons = [self.round.keyboard.index(emoji_id) for emoji_id in self.draw_wrong_emoji_ids()]
        digits = self.round.id.removeprefix(ROUND)
        taps = [f"t{digits}:{button}" for button in buttons]
        return [*taps, f"g{digits}"]


async def open_groups(telegram: FakeTelegram, count: int) -> list[Chat]:
    """Open a round in ``count`` new groups, and wait for their boards."""
    groups = [telegram.supergroup("Room", telegram.user("Owner")) for _ in range(count)]
    for chat in groups:
        await chat.send(chat.owner, NEW_GAME)
    for chat in groups:
        await wait_until(partial(live_boards, chat), "the board is sent", 120_000, poll_ms=100)
    return groups


async def open_rounds(telegram: FakeTelegram, database: Database, count: int) -> list[Player]:
    """Like `open_groups`, but return the groups' owners, who know the secret codes."""
    groups = await open_groups(telegram, count)
    return [Player(chat.owner, chat, await read_known_round(database, chat)) for chat in groups]
