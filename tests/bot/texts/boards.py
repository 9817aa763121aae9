"""Boards in all stages of a round, and the width that they must fit."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice, permutations, product
from typing import Final

from engine.game.messages import MarkedGuess, ScoredGuess
from engine.game.rules import Mark, Size
from engine.game.themes import THEMES
from engine.ids import PlayerId, RoundId
from engine.service.play.views import BOARD_ROWS, LATEST_ROWS, Board

MAX_LINE: Final = 36
"""In characters. Longer board lines wrap on a phone, which shifts the buttons mid-tap."""


def build_boards(size: Size) -> Iterator[Board]:
    """Yield an empty board, then fuller ones. The marked guess is always the worst."""
    emoji = THEMES["fruits"].emoji[: size.emoji]
    empty = Board(
        round=RoundId("RND00000000000"),
        number=12,
        size=size,
        theme=THEMES["fruits"],
        keyboard=emoji,
        state="open",
        deadline_ms=1,
        remaining_ms=600_000,
        best=(),
        latest=(),
        guesses=0,
    )
    yield empty
    guesses = []
    for number, row in enumerate(islice(permutations(emoji, size.places), BOARD_ROWS + 1)):
        guesses.append(ScoredGuess(row, 300 - 20 * number, "Wilhelmine A", PlayerId("PLR1")))
    for count, absent in product(range(1, len(guesses) + 1), range(size.emoji - size.places + 1)):
        best = tuple(guesses[:count])
        board = replace(empty, best=best, latest=best[::-1][:LATEST_ROWS], ruled_out=emoji[:absent])
        yield board
        if count > 1:
            marked = MarkedGuess(best[-1].emoji, (Mark.ELSEWHERE,) * size.places)
            yield replace(board, marked=marked)
