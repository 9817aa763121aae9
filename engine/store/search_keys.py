"""Normalizes chat titles and search words, so that ``LIKE`` can compare them.

The databases can't do this themselves: ``lower`` and ``ILIKE`` only handle ASCII on SQLite, and on
PostgreSQL with the C locale. A change here needs a migration that recomputes ``chats.search_key``.
Released migrations import ``build_key``, so it must keep its name and module.
"""

import unicodedata  # noqa: TID251 - ``regex`` can't split off accents
from typing import Final

import regex
from anyascii import anyascii

APOSTROPHES: Final = "'`\xb4\u02bc\u2018\u2019"
_PUNCTUATION: Final = str.maketrans(
    "\xab\xbb\u201c\u201d\u201e\u2010\u2011\u2013\u2014", '"""""----', APOSTROPHES
)
"""Unifies quotation marks and dashes, and drops apostrophes, because phones replace them."""
_IGNORED: Final = regex.compile(
    r"[\p{M}\p{Cf}\p{Co}\p{Default_Ignorable_Code_Point}\N{ARABIC TATWEEL}\N{MIDDLE DOT}"
    r"\N{BRAILLE PATTERN BLANK}\N{OBJECT REPLACEMENT CHARACTER}]"
)
_EMOJI: Final = regex.compile(r"[\p{Extended_Pictographic}\p{Emoji_Presentation}]")
_LATIN_WORD: Final = regex.compile(r"[\p{Latin}\p{ASCII}]+")


def build_key(title: str) -> str:
    """Return a normalized title in its own script, followed by its ASCII forms if they differ.

    The title is transliterated both without and with its marks, because a mark can change a sound:
    ``Чай`` becomes ``chai`` and ``chay``.
    """
    plain = _strip(title)
    marked = _EMOJI.sub(_spell_emoji, unicodedata.normalize("NFKC", title))
    spellings = [_fold(plain), _transliterate(_EMOJI.sub("", plain)), _transliterate(marked)]
    return " ".join(dict.fromkeys(spellings))


def list_spellings(word: str) -> list[str]:
    """List the texts that a key may contain to match a search word. A bare mark has none.

    Only Latin words are transliterated, or a Chinese syllable would match many English titles.
    """
    plain = _strip(word).strip()  # a spacing accent decomposes into a space and a mark
    spellings = {_fold(plain)}
    if _LATIN_WORD.fullmatch(plain):
        spellings.add(_transliterate(plain))
    return sorted(spellings - {""})


def _strip(text: str) -> str:
    """Drop styling, marks, apostrophes and invisible characters."""
    decomposed = unicodedata.normalize("NFKD", text.translate(_PUNCTUATION))
    return _IGNORED.sub("", decomposed).translate(_PUNCTUATION)


def _spell_emoji(emoji: regex.Match[str]) -> str:
    """Return the letters that an emoji shows. Other emoji would become names such as ``:cat:``."""
    spelling = anyascii(emoji[0])
    return "" if spelling.startswith(":") else spelling


def _transliterate(text: str) -> str:
    return anyascii(text).translate(_PUNCTUATION).lower()


def _fold(text: str) -> str:
    return "".join(map(_find_base_letter, text)).casefold()


def _find_base_letter(character: str) -> str:
    """Drop the strokes and hooks that Unicode doesn't split off, as in ``ł`` and ``қ``."""
    if not character.isalpha():
        return character
    letter = character.casefold().upper()[0]
    try:
        return unicodedata.lookup(unicodedata.name(letter, "").partition(" WITH ")[0])
    except KeyError:
        return letter
