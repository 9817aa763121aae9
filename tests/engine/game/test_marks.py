"""Marks in the daily puzzle, and the resulting difficulty."""

import random
from itertools import product
from statistics import median

from engine.game.rules import DAILY, Mark, draw, mark_places
from engine.game.themes import THEMES


def test_each_position_is_marked_independently() -> None:
    marks = mark_places("abcde", "aaxcd")
    assert marks == (Mark.IN_PLACE, Mark.ELSEWHERE, Mark.ABSENT, Mark.ELSEWHERE, Mark.ELSEWHERE)


def play_casually(keyboard: tuple[str, ...], secret: tuple[str, ...], rng: random.Random) -> int:
    """Count the guesses of a player who keeps greens, drops absent emoji and moves yellows.

    The player ignores the percentage, and forgets where earlier rows had their yellows.
    """
    usable = list(keyboard)
    guess = tuple(rng.sample(usable, DAILY.places))
    tried = {guess}  # a repeated guess is free
    while guess != secret:
        row = dict(zip(guess, mark_places(secret, guess), strict=True))
        usable = [emoji_id for emoji_id in usable if row.get(emoji_id) is not Mark.ABSENT]
        kept = [emoji_id for emoji_id in guess if row[emoji_id] is not Mark.ABSENT]
        others = [emoji_id for emoji_id in usable if emoji_id not in kept]
        chosen = kept + rng.sample(others, DAILY.places - len(kept))
        guess = rng.choice(list_orders(chosen, row))
        tried.add(guess)
    return len(tried)


def list_orders(chosen: list[str], row: dict[str, Mark]) -> list[tuple[str, ...]]:
    """List the orders that keep the green places of a row, and change all others."""
    orders: list[tuple[str, ...]] = [()]
    movable = [emoji_id for emoji_id in chosen if row.get(emoji_id) is not Mark.IN_PLACE]
    for old, mark in row.items():
        fitting = (
            [old]
            if mark is Mark.IN_PLACE
            else [emoji_id for emoji_id in movable if emoji_id != old]
        )
        orders = [(*order, new) for order, new in product(orders, fitting) if new not in order]
    return orders


def test_casual_player_solves_most_daily_puzzles() -> None:
    rng = random.Random(1)
    codes = [draw(THEMES["animals"], DAILY, rng) for _ in range(1_000)]
    counts = [play_casually(code.keyboard, code.secret, rng) for code in codes]
    assert DAILY.max_guesses is not None
    solved = [count for count in counts if count <= DAILY.max_guesses]
    print(f"solved {len(solved) / 10} %, median {median(counts)} guesses")  # noqa: T201
    assert 900 <= len(solved) <= 970
    assert 4 <= median(counts) <= 5
