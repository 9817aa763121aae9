from __future__ import annotations

import random
from collections import defaultdict
from itertools import permutations
from math import log2

import pytest

from engine.game.narrowing import PlayedGuess, measure_halvings
from engine.game.rules import SIZES, count_points, draw
from engine.game.themes import THEMES
from engine.ids import PlayerId


@pytest.mark.parametrize("name", ["easy", "normal"])
def test_players_are_credited_with_the_codes_that_their_guesses_ruled_out(name: str) -> None:
    size = SIZES[name]
    rng = random.Random(5)
    drawn = draw(THEMES["fruits"], size, rng)
    guesses = []
    for number in range(6):
        codes = tuple(rng.choices(drawn.keyboard, k=size.places))
        points = count_points(drawn.secret, codes)
        guesses.append(PlayedGuess(PlayerId(f"P{number % 2}"), codes, points))
    expected: dict[str, float] = defaultdict(float)
    possible = list(permutations(drawn.keyboard, size.places))
    for guess in guesses:
        left = [code for code in possible if count_points(code, guess.codes) == guess.points]
        expected[guess.player] += log2(len(possible) / len(left))
        possible = left
    assert measure_halvings(size, guesses) == pytest.approx(expected)


def test_the_largest_size_has_too_many_codes_to_count() -> None:
    assert measure_halvings(SIZES["classic"], []) == {}
