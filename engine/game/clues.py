"""Hints revealed during a round: per-position marks and eliminated emoji."""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from engine.game.rules import FULL_PLACE, STEP, Mark, count_points, is_probe, mark_places

MISSES_FOR_MARKS: Final = 3
"""The number of consecutive guesses without improvement before the best guess gets hints.

Duplicate guesses and guesses with a repeated emoji don't count.
"""

EmojiIds = tuple[str, ...]


class Clues(NamedTuple):
    """The hints revealed so far in a round, as emoji IDs. Not used for daily puzzles.

    Attributes:
        best: The earliest guess with the highest score, or empty if there is none yet.
        misses: The number of later guesses that failed to beat ``best``.
        marked: The guesses that have received per-position hints, oldest first.
        ruled_out: The emoji that are known not to be in the secret code.
    """

    best: EmojiIds = ()
    misses: int = 0
    marked: tuple[EmojiIds, ...] = ()
    ruled_out: frozenset[str] = frozenset()

    @property
    def last_marked(self) -> EmojiIds:
        """The most recent guess to receive hints, or an empty tuple if there is none."""
        return self.marked[-1] if self.marked else ()


def add_guess(clues: Clues, secret: EmojiIds, guess: EmojiIds) -> Clues:
    """Return the updated clues after a non-duplicate guess. Must be called in scoring order."""
    points = count_points(secret, guess)
    if points == 0:
        clues = _rule_out(clues, find_absent_at_zero(guess))
    if is_probe(guess):
        return clues
    if not clues.best or points > count_points(secret, clues.best):
        return clues._replace(best=guess, misses=0)
    if clues.best in clues.marked:
        return clues
    clues = clues._replace(misses=clues.misses + 1)
    if clues.misses < MISSES_FOR_MARKS:
        return clues
    clues = clues._replace(marked=(*clues.marked, clues.best))
    return _rule_out(clues, set(clues.best) - set(secret))


def mark_last(clues: Clues, secret: EmojiIds) -> tuple[Mark, ...]:
    """Return the per-position hints for ``clues.last_marked``, or an empty tuple."""
    return mark_places(secret, clues.last_marked) if clues.marked else ()


def find_absent_at_zero(guess: Sequence[str]) -> set[str]:
    """Return the emoji that cannot be in the secret code, given that the guess scored 0.

    In a six-emoji code, the first and last emoji can't be eliminated, because they also score 0 if
    they belong at the opposite end.
    """
    if STEP * (len(guess) - 1) < FULL_PLACE:
        return set(guess)
    return set(guess[1:-1])


def _rule_out(clues: Clues, emoji_ids: Iterable[str]) -> Clues:
    return clues._replace(ruled_out=clues.ruled_out.union(emoji_ids))
