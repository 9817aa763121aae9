"""Sizes, scoring and the seal of a round."""

import hashlib
import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from engine.game.themes import Theme

FULL_PLACE: Final = 100
"""Points for an emoji in its place."""
STEP: Final = 20
"""Points lost for each position between an emoji and its correct place."""
ROUND_STARS: Final = 3
"""What a won round earns on the leaderboards, if two or more people played."""


@dataclass(frozen=True, slots=True)
class Size:
    """A difficulty level. ``par`` is the number of guesses a perfectly logical player needs.

    ``max_guesses`` is None if a round takes any number of guesses.
    """

    name: str
    places: int
    emoji: int
    par: int
    max_guesses: int | None = None

    @property
    def full_score(self) -> int:
        """The points of a winning guess, which has every emoji in its place."""
        return FULL_PLACE * self.places


SIZES: Final[Mapping[str, Size]] = {
    "easy": Size("easy", places=4, emoji=8, par=4),
    "normal": Size("normal", places=5, emoji=12, par=6),
    "classic": Size("classic", places=6, emoji=16, par=7),
}
"""The sizes of regular rounds by name, from the smallest to the largest."""
DAILY: Final = Size("daily-5", places=5, emoji=10, par=4, max_guesses=6)
"""The size reserved for dailies."""
ALL_SIZES: Final[Mapping[str, Size]] = {**SIZES, DAILY.name: DAILY}


def find_size(places: int) -> Size:
    """Return the size in ``SIZES`` whose code has this length. There must be one."""
    return next(size for size in SIZES.values() if size.places == places)


def next_size(size: Size) -> Size:
    """Return the next larger size, or ``size`` if it is the largest."""
    larger = [other for other in SIZES.values() if other.places > size.places]
    return larger[0] if larger else size


def count_points(secret: Sequence[str], guess: Sequence[str]) -> int:
    """Score a guess in points.

    An emoji earns 100 in its place, 20 less for each place away, and 0 if it is not in the code.
    """
    points = 0
    for place, emoji_id in enumerate(guess):
        if emoji_id in secret:
            points += FULL_PLACE - STEP * abs(place - secret.index(emoji_id))
    return points


class Mark(StrEnum):
    """What a daily says about one place of a guess."""

    IN_PLACE = "in_place"
    ELSEWHERE = "elsewhere"
    ABSENT = "absent"


def mark_places(secret: Sequence[str], guess: Sequence[str]) -> tuple[Mark, ...]:
    """Mark each emoji of a guess as in place, elsewhere or absent.

    Unlike in Wordle, every copy of an emoji that is in the code is green or yellow.
    """
    marks = []
    for hidden, guessed in zip(secret, guess, strict=True):
        if guessed == hidden:
            marks.append(Mark.IN_PLACE)
        elif guessed in secret:
            marks.append(Mark.ELSEWHERE)
        else:
            marks.append(Mark.ABSENT)
    return tuple(marks)


def percent(points: int, places: int) -> int:
    """Return the score that players see: points / places, rounded half up."""
    return (2 * points + places) // (2 * places)


def count_daily_stars(guess_count: int) -> int:
    """Return the stars for a solved daily.

    The maximum is 5, so copying the answer earns no more than solving it in two guesses.
    """
    return min(7 - guess_count, 5)


def is_probe(guess: Sequence[str]) -> bool:
    """Whether a guess repeats an emoji. A probe is scored, but never leads the board."""
    return len(set(guess)) < len(guess)


@dataclass(frozen=True, slots=True)
class Draw:
    """A round's random values: IDs of emoji, and a nonce of 32 hex digits."""

    theme: Theme
    keyboard: tuple[str, ...]
    secret: tuple[str, ...] = field(repr=False)
    nonce: str = field(repr=False)

    @property
    def seal(self) -> str:
        """The hash with which players can check afterwards that the secret never changed."""
        return compute_seal(self.secret, self.nonce)


def draw(theme: Theme, size: Size, rng: random.Random) -> Draw:
    """Pick a keyboard from the theme, a secret from the keyboard, and a 128-bit nonce.

    Neither the keyboard nor the secret repeats an emoji.
    """
    keyboard = tuple(rng.sample(theme.emoji_ids, size.emoji))
    secret = tuple(rng.sample(keyboard, size.places))
    return Draw(theme, keyboard, secret, f"{rng.getrandbits(128):032x}")


def compute_seal(secret: Sequence[str], nonce: str) -> str:
    """Seal a secret: lower-case hex SHA-256 of its emoji's IDs and the nonce, joined by 0x1E."""
    return hashlib.sha256("\x1e".join((*secret, nonce)).encode()).hexdigest()
