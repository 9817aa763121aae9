"""Builds the buttons of the /settings menu."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from telegram.constants import KeyboardButtonStyle

from bot.telegram.buttons.callback_data import MenuAction, RunCommand
from bot.telegram.buttons.keyboards import Button, Keyboard, arrange, build_button
from bot.texts import settings_menu
from bot.texts.names import cut
from bot.texts.translations import TRANSLATIONS
from bot.texts.translator import Translator
from engine.game import days, rules, zones
from engine.game.nights import EVERY_DAY, NightTime
from engine.game.settings import HOUR, MORNING, MORNING_HOUR, OFF, ON, Choice, MenuPage, Setting
from engine.service.admin.settings import SettingsView

_PAGE_SIZE: Final = 16
"""Buttons per page. Eight rows of two buttons fit on a small phone."""
_MAX_NAME_LENGTH: Final = 12

Buttons = Sequence[Button]


def build_menu_keyboard(translator: Translator, page: MenuPage, view: SettingsView) -> Keyboard:
    """Build the buttons of a settings page. Every page but the main one ends with *Back*."""
    if page.setting is None:
        return _build_main_page(translator, view)
    rows = _build_page(translator, page.setting, page, view)
    is_second_step = page.offset_minutes is not None or page.weekday is not None
    parent = MenuPage(page.setting) if is_second_step else MenuPage()
    back = build_button(translator.text("button_back"), parent)
    return [*rows, [back]]


def _build_main_page(translator: Translator, view: SettingsView) -> Keyboard:
    def open_page(setting: Setting) -> Button:
        return build_button(settings_menu.render_label(translator, setting), MenuPage(setting))

    offered = [setting for setting in Setting if setting.is_offered_at(view.location)]
    if not view.ignored and Setting.UNIGNORE in offered:
        offered.remove(Setting.UNIGNORE)
    if Setting.PAUSE not in offered:
        return arrange([open_page(setting) for setting in offered], 2)
    rows = []
    if view.pause is not None and not view.pause.by_operator:
        label = translator.text("button_resume")
        rows.append([build_button(label, Choice(Setting.PAUSE, OFF), KeyboardButtonStyle.PRIMARY)])
    if Setting.PAUSE_ALL in offered:
        this_topic = build_button(translator.text("button_pause_topic"), MenuPage(Setting.PAUSE))
        rows.append([this_topic, open_page(Setting.PAUSE_ALL)])
    else:
        rows.append([open_page(Setting.PAUSE)])
    others = [open_page(setting) for setting in offered if not setting.is_pause]
    return rows + arrange(others, 2)


def _build_page(  # noqa: C901 - one case per setting
    translator: Translator, setting: Setting, page: MenuPage, view: SettingsView
) -> Keyboard:
    text = translator.text
    match setting:
        case Setting.PAUSE | Setting.PAUSE_ALL:
            labels = {
                HOUR: text("button_pause_hour"),
                MORNING: text("button_pause_morning", time=f"{MORNING_HOUR}:00"),
                ON: text("button_pause_open"),
            }
            return arrange(_build_choices(setting, labels), 1)
        case Setting.LANGUAGE:
            labels = {tag: strings["language"] for tag, strings in TRANSLATIONS.items()}
            return arrange(_build_choices(setting, labels, translator.language), 2)
        case Setting.ZONE if page.offset_minutes is not None:
            labels = settings_menu.label_zones(translator, page.offset_minutes, view.now_ms)
            places = _build_choices(setting, labels, view.time_zone)
            return _paginate(places, page, _label_by_initials)
        case Setting.ZONE:
            return arrange(_build_time_buttons(view.now_ms), 4)
        case Setting.DIGEST:
            current = OFF if view.chat.digest_hour is None else str(view.chat.digest_hour)
            off = text("button_no_reminder" if translator.is_private else "button_no_digest")
            no_digest = _build_choices(setting, {OFF: off}, current)
            return [*_build_hour_picker(setting, str, current), no_digest]
        case Setting.NIGHT:
            return _build_night_page(translator, page.weekday, view)
        case Setting.SIZE:
            labels = {name: settings_menu.render_size(translator, name) for name in rules.SIZES}
            current = view.chat.default_size or OFF
            last_size = _build_choices(setting, {OFF: text("button_last_size")}, current)
            return [_build_choices(setting, labels, current), last_size]
        case Setting.STARTERS:
            labels = {OFF: text("button_everybody"), ON: text("button_only_admins")}
            current = ON if view.chat.only_admins_start else OFF
            return arrange(_build_choices(setting, labels, current), 1)
        case Setting.TOPIC:
            labels = {OFF: text("button_all_topics"), ON: text("button_this_topic")}
            values_by_thread = {None: OFF, view.location.thread_id: ON}
            ticked = values_by_thread.get(view.chat.only_thread_id)  # None for another topic
            return arrange(_build_choices(setting, labels, ticked), 1)
        case Setting.IGNORE | Setting.UNIGNORE:
            players = _build_choices(setting, _label_players(setting, view))
            return _paginate(players, page, _label_by_numbers)


def _build_hour_picker(setting: Setting, encode: Callable[[int], str], current: str) -> Keyboard:
    labels = {encode(hour): f"{hour}:00" for hour in range(24)}
    return arrange(_build_choices(setting, labels, current), 4)


def _build_night_page(translator: Translator, weekday: int | None, view: SettingsView) -> Keyboard:
    """Build the buttons for the day or, once that is chosen, for the hour."""
    time = view.night.time if view.night else None
    current = time.encode() if time else OFF
    if weekday is not None:
        return _build_hour_picker(
            Setting.NIGHT, lambda hour: NightTime(weekday, hour).encode(), current
        )
    buttons = [
        _build_option(
            settings_menu.render_night_day(translator, each),
            MenuPage(Setting.NIGHT, weekday=each),
            is_current=time is not None and time.weekday == each,
        )
        for each in range(EVERY_DAY + 1)
    ]
    no_night = _build_choices(Setting.NIGHT, {OFF: translator.text("button_no_night")}, current)
    start_now = build_button(
        translator.text("button_night_now"), RunCommand(view.room_id, "/gamenight")
    )
    return [[start_now], *arrange(buttons, 2), no_night]


def _label_players(setting: Setting, view: SettingsView) -> dict[str, str]:
    if setting is Setting.UNIGNORE:
        return {each.account_hash: cut(each.name, _MAX_NAME_LENGTH) for each in view.ignored}
    labels: dict[str, str] = {}
    for each in view.players:
        name = cut(each.account.name, _MAX_NAME_LENGTH)
        labels[each.player_id] = f"\u2068{name}\u2069 · {each.guess_count}"
    return labels


def _build_choices(
    setting: Setting, labels: dict[str, str], current: str | None = None
) -> list[Button]:
    return [
        _build_option(label, Choice(setting, value), is_current=value == current)
        for value, label in labels.items()
    ]


def _build_option(label: str, action: MenuAction, *, is_current: bool) -> Button:
    """Build a button. The current option gets a check mark, as old clients lack colours."""
    if is_current:
        return build_button(f"✓ {label}", action, KeyboardButtonStyle.SUCCESS)
    return build_button(label, action)


def _build_time_buttons(now_ms: int) -> list[Button]:
    """Build a button per UTC offset, labelled with its local time. Whole hours come first."""
    buttons = {}
    for offset in zones.list_offsets(now_ms):
        clock = days.render_clock_at_offset(now_ms, offset)
        page = MenuPage(Setting.ZONE, offset_minutes=offset)
        sort_key = offset % 60, clock.zfill(5)
        buttons[sort_key] = build_button(clock, page)
    return [buttons[sort_key] for sort_key in sorted(buttons)]


def _paginate(
    buttons: Buttons, page: MenuPage, label_tab: Callable[[Buttons, int], str]
) -> Keyboard:
    """Return one page of buttons, followed by tabs for switching pages.

    ``label_tab`` builds a tab label from the buttons on that page and their start index.
    """
    starts = range(0, len(buttons), _PAGE_SIZE)
    shown = page.start if page.start in starts else 0  # the list may have shrunk
    rows = arrange(buttons[shown : shown + _PAGE_SIZE], 2)
    if len(starts) < 2:
        return rows
    tabs = []
    for start in starts:
        label = label_tab(buttons[start : start + _PAGE_SIZE], start)
        style = KeyboardButtonStyle.PRIMARY if start == shown else None
        tabs.append(build_button(label, replace(page, start=start), style))
    return rows + arrange(tabs, 5)


def _label_by_initials(part: Buttons, _start: int) -> str:
    return f"{_find_initial(part[0]['text'])}–{_find_initial(part[-1]['text'])}"


def _find_initial(label: str) -> str:
    return next(letter for letter in settings_menu.strip_accents(label) if letter.isalpha())


def _label_by_numbers(part: Buttons, start: int) -> str:
    return f"{start + 1}–{start + len(part)}"
