"""Renders game nights: the announcement, tonight's table, the winner and the next night."""

from collections.abc import Sequence
from typing import Final

from bot.texts import tables
from bot.texts.names import name_html
from bot.texts.settings_menu import render_night_time
from bot.texts.translator import Translator, render_relative_time, render_time_of_day
from engine.game.messages import Evening, NightChosen, NightNews, NightOver, NightWithoutTopic
from engine.game.model import Account
from engine.game.nights import BREAK_MS, NightTime

_NAME_PX: Final = 110
"""The width of the name in a row of the table, on a 360 px phone screen."""


def render_call(translator: Translator, players: Sequence[Account], *, is_playing: bool) -> str:
    """Render the announcement, with a mention for each player.

    It stands alone if a round ``is_playing`` already, and otherwise below the first board.
    """
    lines = [translator.text("night_call_playing" if is_playing else "night_call")]
    if players:
        names = translator.render_list(map(_mention, players))
        lines.append(translator.text("night_mentions", names=names))
    return "\n".join(lines)


def _mention(player: Account) -> str:
    """https://core.telegram.org/bots/api#formatting-options."""
    return f'<a href="tg://user?id={player.tg_user_id}">{name_html(player.name)}</a>'


def list_evening(translator: Translator, evening: Evening, *, is_paused: bool) -> list[str]:
    """Render tonight's table, and then either the break or the outcome of the night."""
    if evening.is_over:
        return _list_outcome(translator, evening)
    lines = _list_table(translator, translator.text("night_leaders"), evening)
    if not is_paused:
        lines.append(translator.text("night_break", time=translator.render_duration(BREAK_MS)))
    return lines


def _list_outcome(translator: Translator, evening: Evening) -> list[str]:
    if not evening.player_count:
        return [translator.text("night_idle")]
    players = translator.text("players", evening.player_count)
    title = translator.text("night_over", players=players)
    if not evening.table:
        return [title]
    first = evening.table[0]
    if first.tied_count == 1:
        winner = translator.text("night_winner", name=name_html(first.name))
    else:
        winner = translator.text("night_tie")
    return [*_list_table(translator, title, evening), winner]


def _list_table(translator: Translator, title: str, evening: Evening) -> list[str]:
    if not evening.table:
        return []
    names = [row.name for row in evening.table]
    lines = [f"<b>{title}</b>"]
    for row in evening.table:
        wins = translator.text("wins", row.wins)
        score = f"· {wins}"
        lines.append(
            tables.render_row(translator, row.place, row.name, names, score, name_px=_NAME_PX)
        )
    leaders = [row for row in evening.table if row.place == 1]
    if evening.is_over and (unlisted := leaders[0].tied_count - len(leaders)):
        wins = translator.text("wins", leaders[0].wins)
        lines.append(translator.text("tied_players", unlisted, stars=wins))
    return lines


def render_over(translator: Translator, over: NightOver) -> str:
    """Render the last message of a night that doesn't end with a round."""
    lines = _list_outcome(translator, over.evening)
    return "\n".join([*lines, *list_next(translator, over.night)])


def render_without_topic(translator: Translator, message: NightWithoutTopic) -> str:
    """Say that a night can't take place, because the only topic for games is closed."""
    return "\n".join(
        [translator.text("night_without_topic"), *list_next(translator, message.night)]
    )


def render_chosen(translator: Translator, chosen: NightChosen) -> str:
    """Tell the group about its new game night."""
    time = render_night_time(translator, NightTime(chosen.weekday, chosen.hour))
    lines = [translator.text("night_chosen", time=time), *list_next(translator, chosen.night)]
    return "\n".join(lines)


def list_next(translator: Translator, night: NightNews | None) -> list[str]:
    """Render the line about the next night, if the group has or has just had a game night."""
    if night is None:
        return []
    if night.next_ms is None:
        return [translator.text("night_off")]
    if night.days_ahead in {0, 1}:
        # The word alone would be wrong for a reader in another time zone.
        word = translator.text("tomorrow" if night.days_ahead else "today")
        day = render_relative_time(night.next_ms, word)
    else:
        day = translator.render_date(night.next_ms, night.time_zone)
    time = translator.render_list([day, render_time_of_day(night.next_ms, night.time_zone)])
    return [translator.text("next_night", time=time)]
