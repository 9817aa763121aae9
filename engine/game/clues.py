"""What a round tells its players beside the scores: marks, and emoji that are ruled out."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from engine.game.rules import FULL_PLACE, STEP, Mark, count_points, is_probe, mark_places

MISSES_FOR_MARKS: Final = 3
"""The best guess gets marks when this many guesses in a row fail to beat it."""

EmojiIds = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Clues:
    """The public state of a round, in IDs of emoji. Dailies have none.

    ``best`` is the first guess that reached the highest score, and is empty before the first guess.
    ``misses`` counts the guesses that failed to beat it. ``marked`` has the oldest guess first.
    """

    best: EmojiIds = ()
    misses: int = 0
    marked: tuple[EmojiIds, ...] = ()
    ruled_out: frozenset[str] = frozenset()

    @property
    def last_marked(self) -> EmojiIds:
        """The marked guess that the board shows. It is empty before the first marks."""
        return self.marked[-1] if self.marked else ()


def add_guess(clues: Clues, secret: EmojiIds, guess: EmojiIds) -> Clues:
    """Return the clues after a guess that nobody has tried before. Call it in scoring order."""
    points = count_points(secret, guess)
    if points == 0:
        clues = _rule_out(clues, find_absent_at_zero(guess))
    if is_probe(guess):
        return clues
    if not clues.best or points > count_points(secret, clues.best):
        return replace(clues, best=guess, misses=0)
    if clues.best in clues.marked:
        return clues
    clues = replace(clues, misses=clues.misses + 1)
    if clues.misses < MISSES_FOR_MARKS:
        return clues
    clues = replace(clues, marked=(*clues.marked, clues.best))
    return _rule_out(clues, set(clues.best) - set(secret))


def mark_last(clues: Clues, secret: EmojiIds) -> tuple[Mark, ...]:
    """Return the marks of the last marked guess, or none."""
    return mark_places(secret, clues.last_marked) if clues.marked else ()


def find_absent_at_zero(guess: Sequence[str]) -> set[str]:
    """Return the emoji that a score of 0 rules out.

    At six places, the first and the last emoji also earn nothing if they belong at the other end.
    """
    if STEP * (len(guess) - 1) < FULL_PLACE:
        return set(guess)
    return set(guess[1:-1])


def _rule_out(clues: Clues, emoji_ids: Iterable[str]) -> Clues:
    return replace(clues, ruled_out=clues.ruled_out.union(emoji_ids))
