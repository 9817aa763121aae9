import random
import re

import pytest

from engine.game.rules import (
    DAILY,
    SIZES,
    Size,
    compute_commitment,
    count_points,
    draw,
    is_probe,
    next_size,
    percent,
)
from engine.game.themes import THEMES


@pytest.mark.parametrize(
    ("secret", "guess", "points"),
    [
        ("abcdef", "abcdef", 600),
        ("abcdef", "bacdef", 560),
        ("abcdef", "abcfde", 520),
        ("abcdef", "badcfe", 480),
        ("abcdef", "cccccc", 420),
        ("abcdef", "bcdefa", 400),
        ("abcdef", "aaaaaa", 300),
        ("abcdef", "fedcba", 240),
        ("abcdef", "axxxxx", 100),
        ("abcdef", "xxxxxx", 0),
        ("abcd", "dcba", 240),
        ("abcd", "aaaa", 280),
    ],
)
def test_score_depends_on_distance_of_each_emoji_from_its_position(
    secret: str, guess: str, points: int
) -> None:
    assert count_points(secret, guess) == points


def test_percentages_are_rounded_half_up() -> None:
    assert [percent(points, 6) for points in (560, 100, 20, 0, 600)] == [93, 17, 3, 0, 100]
    assert percent(10, 4) == 3


def test_commitment_is_hash_of_emoji_ids_and_nonce() -> None:
    emoji_ids = ("0000", "0100", "0200", "0300", "0400", "0500")
    commitment = compute_commitment(emoji_ids, "00112233445566778899aabbccddeeff")
    assert commitment == "318ee9fd7bc2b9718a444df37750001ba96a69c2b25fb412c6061ccc4baa5f04"


@pytest.mark.parametrize("size", SIZES.values(), ids=str)
def test_secret_has_distinct_emoji_from_its_keyboard(size: Size) -> None:
    drawn = draw(THEMES["fruits"], size, random.Random(7))
    assert len(set(drawn.keyboard)) == size.emoji
    assert len(set(drawn.secret)) == size.places
    assert set(drawn.secret) <= set(drawn.keyboard)
    assert draw(THEMES["fruits"], size, random.Random(7)) == drawn
    assert drawn.secret[0] not in repr(drawn).replace(str(drawn.keyboard), "")
    assert re.fullmatch("[0-9a-f]{32}", drawn.nonce)
    assert drawn.nonce not in repr(drawn)
    assert drawn.commitment == compute_commitment(drawn.secret, drawn.nonce)


@pytest.mark.parametrize(
    ("is_solved", "names"),
    [(True, ["normal", "classic", "normal"]), (False, ["easy", "easy", "normal"])],
)
def test_next_size_is_smaller_after_an_unsolved_round_or_the_largest_size(
    names: list[str], *, is_solved: bool
) -> None:
    assert [next_size(size, is_solved=is_solved).name for size in SIZES.values()] == names


def test_round_sizes_have_documented_parameters() -> None:
    sizes = [*SIZES.values(), DAILY]
    assert [(size.emoji, size.places, size.max_guesses, size.full_score) for size in sizes] == [
        (8, 4, None, 400),
        (12, 5, None, 500),
        (16, 6, None, 600),
        (10, 5, 6, 500),
    ]


def test_guess_that_repeats_an_emoji_is_a_probe() -> None:
    assert is_probe("abca")
    assert not is_probe("abcd")
