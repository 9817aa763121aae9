"""Emoji matching that ignores spaces and invisible characters, in linear time.

https://www.unicode.org/reports/tr51/
"""

import re
from collections.abc import Callable
from typing import Final

import regex

_INVISIBLE: Final = re.compile(
    r"[\s\u00ad\u034f\u180e\u200b-\u200d\u2060-\u2064\ufeff"  # white space, zero-width characters
    r"\u061c\u200e\u200f\u202a-\u202e\u2066-\u206f"  # bidi and deprecated format characters
    r"\ufe0e\ufe0f]+"  # text or emoji style
)
_EMOJI: Final = regex.compile(
    r"\p{Regional_Indicator}{2}|[0-9#*]\ufe0f?\u20e3"
    r"|\p{Extended_Pictographic}\p{Emoji_Modifier}?|\p{Emoji_Modifier}"
)
_JOINED_EMOJI: Final = regex.compile(rf"(?:{_EMOJI.pattern})(?:\ufe0f?\u200d(?:{_EMOJI.pattern}))*")


def strip_invisible(text: str) -> str:
    """Remove white space, variation selectors, and zero-width and bidi characters."""
    return _INVISIBLE.sub("", text)


def find_emoji(bare_text: str) -> list[str]:
    """List the emoji in the output of ``strip_invisible``."""
    return _EMOJI.findall(bare_text)


def count_emoji(text: str) -> int:
    """Count the emoji in a string, treating each zero-width joiner sequence as one emoji."""
    return len(_JOINED_EMOJI.findall(text))


def replace_emoji(text: str, replace: Callable[[str], str]) -> str:
    """Apply ``replace`` to each emoji, treating each zero-width joiner sequence as one emoji."""
    return _JOINED_EMOJI.sub(lambda match: replace(match[0]), text)


def split_at_emoji(bare_text: str) -> list[str]:
    """Split a string using emoji as separators. The result may contain empty strings."""
    return _EMOJI.split(bare_text)
