"""Simulated players. Like most people, they follow the marks and do no arithmetic."""

import asyncio
import random
from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from bot.terminal.session import ChatSession
from engine.game.clues import Clues, EmojiIds, mark_last
from engine.game.model import Round
from engine.game.rules import Mark

_HEAD_START: Final = 12
"""For this many of its turns, a friend leaves the winning guess to the person at the terminal."""
_MAX_IDEAS: Final = 500
_rng: Final = random.Random()  # noqa: S311 - for guesses of simulated players


@dataclass(frozen=True, slots=True)
class SimulatedPlayer:
    """Guesses about every ``pace_s`` seconds while a round is shown, but never first."""

    session: ChatSession
    name: str
    pace_s: float

    async def run(self) -> None:
        """Play until cancelled."""
        while True:
            await asyncio.sleep(self.pace_s * _rng.uniform(0.5, 1.5))
            round_ = await self.session.read_open_round()
            if round_ is None or self.session.is_silent or not self.session.is_taking_guesses():
                continue
            await self._take_turn(round_)

    async def _take_turn(self, round_: Round) -> None:
        seen = await self.session.best_guesses(round_)
        if not seen:
            return
        avoided = {guess.emoji_ids for guess in seen}
        if not self._may_win(round_):
            avoided.add(round_.secret)
        marks = mark_last(round_.clues, round_.secret)
        player = CasualPlayer(round_.keyboard, round_.size.places, round_.clues, marks, _rng)
        guess = player.choose_guess(avoided)
        if guess is not None:
            await self.session.send(self.name, "".join(round_.theme.emoji_of(guess)))

    def _may_win(self, round_: Round) -> bool:
        """Whether the person's head start is over. A chat's first round is always left to them."""
        played_s = 60 * round_.minutes - self.session.time_left_ms() / 1_000
        return round_.number > 1 and played_s > _HEAD_START * self.pace_s


@dataclass(frozen=True, slots=True)
class CasualPlayer:
    """Chooses a guess from what the board shows. ``marks`` belong to the last marked guess."""

    keyboard: EmojiIds
    places: int
    clues: Clues
    marks: tuple[Mark, ...]
    rng: random.Random

    def choose_guess(self, avoided: Collection[EmojiIds]) -> EmojiIds | None:
        """Vary the best guess until it is marked, then start from the marks.

        Return None if no new guess comes to mind.
        """
        strategies = [self._follow_marks]
        if self.clues.best and self.clues.best not in self.clues.marked:
            strategies.insert(0, self._vary_best)
        for think in strategies:
            for _ in range(_MAX_IDEAS):
                guess = think()
                if guess not in avoided and self._obeys_clues(guess):
                    return guess
        return None

    def _vary_best(self) -> EmojiIds:
        """Change one emoji of the best guess, or swap two."""
        guess = list(self.clues.best)
        place = self.rng.randrange(self.places)
        emoji_id = self.rng.choice(self.keyboard)
        if emoji_id in guess:
            guess[guess.index(emoji_id)] = guess[place]
        guess[place] = emoji_id
        return tuple(guess)

    def _follow_marks(self) -> EmojiIds:
        """Keep the greens, and shuffle the yellows among emoji that may still be in the code."""
        greens = {}
        present = set()
        for place, emoji_id in enumerate(self.clues.last_marked):
            if self.marks[place] is Mark.IN_PLACE:
                greens[place] = emoji_id
            if self.marks[place] is not Mark.ABSENT:
                present.add(emoji_id)
        yellows = sorted(present - set(greens.values()))
        unknown = sorted(set(self.keyboard) - present - self.clues.ruled_out)
        loose = yellows + self.rng.sample(unknown, self.places - len(present))
        self.rng.shuffle(loose)
        return tuple(greens.get(place) or loose.pop() for place in range(self.places))

    def _obeys_clues(self, guess: EmojiIds) -> bool:
        """Whether the board would look the same if ``guess`` were the code, scores aside."""
        if not self.clues.ruled_out.isdisjoint(guess):
            return False
        return mark_last(self.clues, guess) == self.marks
