"""Lists the missing translation strings for each language: ``make translations``."""

import json
from pathlib import Path

import typer

from bot.texts import translations
from bot.texts.translations import ENGLISH, TRANSLATIONS, get_locale


def read_file(language: str) -> dict[str, str]:
    folder = Path(translations.__file__).parent / "languages"
    sentences: dict[str, str] = json.loads((folder / f"{language}.json").read_text("utf-8"))
    return sentences


def find_english(language: str) -> dict[str, str]:
    """Return the English string for each key that a language needs, including plural forms."""
    english = read_file(ENGLISH)
    forms = {get_locale(language).plural_form(count) for count in range(1_001)}
    needed: dict[str, str] = {}
    for key, sentence in english.items():
        stem, _, form = key.rpartition("_")
        if form == "other":
            needed |= {f"{stem}_{form}": sentence for form in sorted(forms)}
        elif form != "one" or f"{stem}_other" not in english:
            needed[key] = sentence
    return needed


def main() -> None:
    for language in TRANSLATIONS:
        translated = read_file(language)
        english = find_english(language)
        missing = {key: sentence for key, sentence in english.items() if key not in translated}
        typer.echo(f"{language}.json: {len(missing)} missing")
        if missing:
            typer.echo(json.dumps(missing, ensure_ascii=False, indent=2))


if __name__ == "__main__":
    main()
