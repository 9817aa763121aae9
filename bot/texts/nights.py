"""Renders game nights: the call, tonight's table, the winner and the next night."""

from collections.abc import Sequence
from typing import Final

from bot.texts import tables
from bot.texts.names import name_html
from bot.texts.settings_menu import render_night_time
from bot.texts.translator import Translator, render_relative_time, render_time_of_day
from engine.game.messages import NextNight, NightChosen, NightView, NightWithoutTopic, RoundOver
from engine.game.model import Account
from engine.game.nights import BREAK_MS, NightTime

_NAME_PX: Final = 110
"""The width of the name in a row of the table, on a 360 px phone screen."""


def render_call(
    translator: Translator, tonight: NightView, players: Sequence[Account], *, is_playing: bool
) -> str:
    """Render the call, with a mention for each player. ``is_playing`` means a round was running."""
    ends = render_time_of_day(tonight.ends_ms, tonight.time_zone)
    lines = [translator.text("night_call", time=ends)]
    if is_playing and tonight.next_round_ms is None:  # a delayed call may arrive in a break
        lines.append(translator.text("night_call_playing"))
    if players:
        names = translator.render_list(map(_mention, players))
        lines.append(translator.text("night_mentions", names=names))
    return "\n".join(lines)


def _mention(player: Account) -> str:
    """https://core.telegram.org/bots/api#formatting-options."""
    return f'<a href="tg://user?id={player.tg_user_id}">{name_html(player.name)}</a>'


def list_after_round(translator: Translator, tonight: NightView, over: RoundOver) -> list[str]:
    """Render tonight's table, and then what comes next or the outcome of the night."""
    if tonight.is_over:
        return list_outcome(translator, tonight)
    lines = _list_table(translator, translator.text("night_leaders"), tonight)
    if tonight.next_round_ms is None:
        lines.append(translator.text("night_nearly_over"))
    elif over.pause is None:
        lines.append(translator.text("night_break", time=translator.render_duration(BREAK_MS)))
    if over.reason == "ended" and tonight.next_round_ms is not None:
        lines.append(translator.text("night_stop_hint"))
    return lines


def list_outcome(translator: Translator, tonight: NightView) -> list[str]:
    """Render the final table and the winner of a night."""
    if not tonight.player_count:
        return [translator.text("night_idle")]
    players = translator.text("players", tonight.player_count)
    title = translator.text("night_over", players=players)
    if not tonight.table:
        return [title]
    lines = _list_table(translator, title, tonight)
    if tonight.unlisted_count:
        lines.append(translator.text("night_more", number=tonight.unlisted_count))
    leaders = [row for row in tonight.table if row.place == 1]
    if len(leaders) > 1:
        return [*lines, translator.text("night_tie")]
    return [*lines, translator.text("night_winner", name=name_html(leaders[0].name))]


def _list_table(translator: Translator, title: str, tonight: NightView) -> list[str]:
    if not tonight.table:
        return []
    names = [row.name for row in tonight.table]
    lines = [f"<b>{title}</b>"]
    for row in tonight.table:
        wins = translator.text("wins", row.wins)
        score = f"· {wins}"
        lines.append(
            tables.render_row(translator, row.place, row.name, names, score, name_px=_NAME_PX)
        )
    return lines


def render_without_topic(translator: Translator, message: NightWithoutTopic) -> str:
    """Say that a night can't take place, because the only topic for games is closed."""
    lines = [translator.text("night_without_topic"), *list_next(translator, message.next_night)]
    return "\n".join(lines)


def render_chosen(translator: Translator, chosen: NightChosen) -> str:
    """Tell the group when its game night is from now on."""
    if chosen.next_night is None:
        return translator.text("night_turned_off")
    time = render_night_time(translator, NightTime(chosen.weekday, chosen.hour))
    lines = [translator.text("night_chosen", time=time), *list_next(translator, chosen.next_night)]
    return "\n".join(lines)


def list_next(translator: Translator, night: NextNight | None) -> list[str]:
    """Render the line that names the next night, or says that game night has turned itself off."""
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
