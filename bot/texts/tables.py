"""Renders the rows that the leaderboards and the table of a game night share."""

from collections.abc import Sequence
from typing import Final

from bot.texts.names import cut_to_width, name_html
from bot.texts.translator import Translator

_MEDALS: Final = {1: "🥇", 2: "🥈", 3: "🥉"}


def render_row(
    translator: Translator, place: int, name: str, names: Sequence[str], score: str, *, name_px: int
) -> str:
    """Render a row with a name that fits ``name_px``, and that differs from the other ``names``.

    Each player gets a line, because web clients wrap after a medal despite a no-break space.
    """
    medal = _MEDALS.get(place, f"{place}.")
    shown = name_html(cut_to_width(name, name_px, names), "i")
    return f"{translator.direction_mark}{medal} {shown} {score}"
