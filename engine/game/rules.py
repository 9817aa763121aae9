"""Difficulty levels, scoring and hash commitments for secret codes."""

import hashlib
import random
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from engine.game.themes import Theme

FULL_PLACE: Final = 100
"""Points awarded for an emoji in the correct position."""
STEP: Final = 20
"""Points deducted for each position that an emoji is away from the correct one."""
ROUND_STARS: Final = 3
"""The leaderboard stars for winning a round with at least two players."""
MISS_LIMIT: Final = 50
"""A winner with this many wrong guesses gets no stars, so that blind guessing doesn't pay."""


@dataclass(frozen=True, slots=True)
class Size:
    """A difficulty level. ``max_guesses`` is None if guesses are unlimited."""

    name: str
    places: int
    emoji: int
    max_guesses: int | None = None

    @property
    def full_score(self) -> int:
        """The maximum score, awarded when every emoji is in the correct position."""
        return FULL_PLACE * self.places


SIZES: Final = frozendict(
    easy=Size("easy", places=4, emoji=8),
    normal=Size("normal", places=5, emoji=12),
    classic=Size("classic", places=6, emoji=16),
)
"""The difficulty levels for regular rounds, keyed by name, from easiest to hardest."""
DAILY: Final = Size("daily-5", places=5, emoji=10, max_guesses=6)
"""The difficulty level used for daily puzzles."""
ALL_SIZES: Final = SIZES | {DAILY.name: DAILY}


def next_size(size: Size, *, is_solved: bool) -> Size:
    """Suggest the next larger size after a win, and otherwise the next smaller one.

    The largest size always leads back down. An unsolved round of the smallest size stays there.
    """
    sizes = list(SIZES.values())
    index = sizes.index(size)
    if is_solved and size != sizes[-1]:
        return sizes[index + 1]
    return sizes[max(index - 1, 0)]


def count_points(secret: Sequence[str], guess: Sequence[str]) -> int:
    """Return the score for a guess, in points.

    Each emoji earns 100 points in the correct position, 20 fewer for each position it is off, and 0
    if it is not in the secret code.
    """
    points = 0
    for place, emoji_id in enumerate(guess):
        if emoji_id in secret:
            points += FULL_PLACE - STEP * abs(place - secret.index(emoji_id))
    return points


class Mark(StrEnum):
    """A Wordle-style hint for one position in a guess."""

    IN_PLACE = "in_place"
    ELSEWHERE = "elsewhere"
    ABSENT = "absent"


def mark_places(secret: Sequence[str], guess: Sequence[str]) -> tuple[Mark, ...]:
    """Mark each emoji in a guess as correct, misplaced or absent.

    Unlike in Wordle, extra occurrences of an emoji in the secret code are never marked as absent.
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
    """Convert points to the percentage shown to players, rounding half up."""
    return (2 * points + places) // (2 * places)


def count_round_stars(winner_misses: int) -> int:
    """Return the stars for a win against others, given the stored ``Round.winner_misses``.

    A new win stores 0 or at least ``MISS_LIMIT``, so it earns all stars or none. A stored value in
    between costs a star for every ten.
    """
    return max(ROUND_STARS - winner_misses // 10, 0)


def count_daily_stars(guess_count: int) -> int:
    """Return the number of stars awarded for solving a daily puzzle.

    The maximum is 5, so copying the solution earns no more than solving it in two guesses.
    """
    return min(7 - guess_count, 5)


def is_probe(guess: Sequence[str]) -> bool:
    """Return whether a guess repeats an emoji. Such guesses are scored but can't take the lead."""
    return len(set(guess)) < len(guess)


@dataclass(frozen=True, slots=True)
class Draw:
    """The randomly generated values for a round: emoji IDs and a 32-digit hex nonce."""

    theme: Theme
    keyboard: tuple[str, ...]
    secret: tuple[str, ...] = field(repr=False)
    nonce: str = field(repr=False)

    @property
    def commitment(self) -> str:
        """The hash commitment that lets players verify that the secret code was not changed."""
        return compute_commitment(self.secret, self.nonce)


def draw(theme: Theme, size: Size, rng: random.Random) -> Draw:
    """Randomly choose the keyboard emoji, a secret code made from them, and a 128-bit nonce.

    Neither the keyboard nor the secret code contains duplicates.
    """
    keyboard = tuple(rng.sample(theme.emoji_ids, size.emoji))
    secret = tuple(rng.sample(keyboard, size.places))
    return Draw(theme, keyboard, secret, f"{rng.getrandbits(128):032x}")


def compute_commitment(secret: Sequence[str], nonce: str) -> str:
    """Return the SHA-256 hex digest of the secret emoji IDs and the nonce, joined by 0x1E."""
    return hashlib.sha256("\x1e".join((*secret, nonce)).encode()).hexdigest()
