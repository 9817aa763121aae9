"""Theme emoji must render on every client and parse unambiguously."""

import emoji
import pytest
import regex

from engine.game.emoji import strip_invisible
from engine.game.rules import SIZES
from engine.game.themes import THEMES, Theme

_REFUSED = regex.compile(
    r"[\u200d\u20e3\p{Regional_Indicator}\U000e0020-\U000e007f\p{Emoji_Modifier}\p{Emoji_Modifier_Base}]"
)


@pytest.mark.parametrize("theme", THEMES.values(), ids=lambda theme: theme.name)
def test_theme_emoji_are_portable_and_unambiguous(theme: Theme) -> None:
    assert len(theme.emoji) >= max(size.emoji for size in SIZES.values())
    for each in theme.emoji:
        assert emoji.EMOJI_DATA[each]["status"] == emoji.STATUS["fully_qualified"]
        assert emoji.EMOJI_DATA[each]["E"] <= 12, f"{each}: old clients do not draw it"
        assert not _REFUSED.search(each), (
            f"{each}: ZWJ sequences, flags, keycaps and skin tone bases are not supported"
        )
        assert len(strip_invisible(each)) == 1, f"{each}: the parser reads single characters"
    assert len(set(theme.emoji)) == len(theme.emoji)


def test_emoji_ids_never_change() -> None:
    fruits = THEMES["fruits"]
    assert fruits.emoji_of(("0000", "0b00", "1700")) == ("🍎", "🥝", "🌰")
