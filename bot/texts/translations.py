"""Loads the translations: one JSON file per language in ``languages``."""

import json
import re
from collections.abc import Mapping
from functools import cache, lru_cache
from pathlib import Path
from typing import Final

from babel import Locale
from babel.numbers import format_decimal

ENGLISH: Final = "en"
_PLACEHOLDER: Final = re.compile(r"\{\{(\w+)\}\}")
_COMMAND: Final = re.compile(r"<code>/.*?</code>|(?<!\S)/[a-z]+")
"""Matches a bot command in a translation string.

Examples with arguments are wrapped in ``<code>``, because tapping a plain command would send it
without its arguments.
"""
_CODE_TAG: Final = re.compile(r"</?code>")

Strings = Mapping[str, str]
"""Translation strings by key, with placeholders in ``str.format`` syntax."""


def _read_strings(path: Path) -> Strings:
    in_python = _PLACEHOLDER.sub(r"{\1}", path.read_text(encoding="utf-8"))
    strings: dict[str, str] = json.loads(in_python)
    if strings.get("miniapp_direction") == "rtl":
        for key, sentence in strings.items():
            strings[key] = _COMMAND.sub(lambda found: isolate_command(found[0]), sentence)
    return strings


def isolate_command(command: str) -> str:
    """Wrap a command in Unicode isolates, so its slash stays on the left in right-to-left text.

    U+200E doesn't work, because Telegram drops a preceding U+200F and the whole line then runs left
    to right.
    """
    return f"\u2066{command}\u2069"


def strip_code_tags(sentence: str) -> str:
    """Remove ``<code>`` tags, for plain-text contexts such as toasts and the command menu."""
    return _CODE_TAG.sub("", sentence)


def _read_translations() -> Mapping[str, Strings]:
    """Load all languages. Untranslated strings fall back to English."""
    folder = Path(__file__).parent / "languages"
    english = _read_strings(folder / f"{ENGLISH}.json")
    translations = {}
    for path in sorted(folder.glob("*.json")):
        translations[path.stem] = {**english, **_read_strings(path)}
    return translations


TRANSLATIONS: Final[Mapping[str, Strings]] = _read_translations()
"""Translation strings by lowercase language tag, such as ``en`` or ``pt-br``."""


@cache
def get_locale(language: str) -> Locale:
    """Return Babel's locale for a language tag like ``en`` or ``pt-BR``."""
    return Locale.parse(language, sep="-")


@lru_cache(4_096)
def format_number(language: str, number: int) -> str:
    """Format a number with the language's thousands separator."""
    return format_decimal(number, locale=get_locale(language))


@lru_cache(4_096)
def find_plural(language: str, key: str, count: int) -> str:
    """Return the translation of ``key`` in the plural form for ``count``.

    If that form is missing, fall back to the ``other`` form, and then to the key without a suffix.
    Plural rules come from CLDR: https://cldr.unicode.org/index/cldr-spec/plural-rules
    """
    form = get_locale(language).plural_form(count)
    strings = TRANSLATIONS[language]
    for name in (f"{key}_{form}", f"{key}_other"):
        if name in strings:
            return strings[name]
    return strings[key]


def find_language(tag: str | None) -> str:
    """Return the supported language for an IETF tag such as ``es-MX``, defaulting to English.

    If there is no exact match, the region is ignored, so ``pt`` matches ``pt-br``.
    """
    if not tag:
        return ENGLISH
    tag = tag.lower()
    if tag in TRANSLATIONS:
        return tag
    name = tag.partition("-")[0]
    for language in TRANSLATIONS:
        if language.partition("-")[0] == name:
            return language
    return ENGLISH
