"""The pages of the menu, and the time zones that it offers."""

from collections import Counter
from itertools import chain

import pytest

from bot.telegram.buttons import callback_data
from bot.telegram.buttons.keyboards import Keyboard
from bot.texts.settings_menu import label_zones, render_page
from bot.texts.translations import TRANSLATIONS
from bot.texts.translator import Translator
from engine.game.settings import MenuPage, Setting
from engine.game.zones import list_zones
from testbed.fake_telegram.text import parse_html
from tests.bot.texts.boards import MAX_LINE
from tests.bot.texts.menus import FORUM_SETTINGS, JULY_MS, walk_menu


@pytest.mark.parametrize(
    ("language", "hours", "label", "time_zone"),
    [
        ("ru", 3, "🇷🇺 Москва", "Europe/Moscow"),
        ("en", 5.5, "🇮🇳 India", "Asia/Kolkata"),
        ("es", -5, "🇨🇴 Colombia", "America/Bogota"),
        ("pt-br", -3, "🇧🇷 São Paulo", "America/Sao_Paulo"),
        ("en", -7, "🇺🇸 Los Angeles", "America/Los_Angeles"),
        ("en", -7, "🇺🇸 Phoenix", "America/Phoenix"),
        ("id", 7, "🇮🇩 Jakarta", "Asia/Jakarta"),
        ("ar", 3, "🇪🇬 مصر", "Africa/Cairo"),
    ],
)
def test_time_zone_is_listed_by_localized_name(
    language: str, hours: float, label: str, time_zone: str
) -> None:
    labels = label_zones(Translator(language), int(hours % 24 * 60), JULY_MS)
    assert labels[time_zone] == label


def check_labels(rows: Keyboard) -> None:
    for row in rows:
        for button in row:
            assert len(button["text"]) <= MAX_LINE // len(row), button["text"]


@pytest.mark.parametrize("language", TRANSLATIONS)
def test_every_menu_option_is_reachable_and_fits_a_small_phone(language: str) -> None:
    translator = Translator(language)
    choices = set()
    for page, rows in walk_menu(translator, FORUM_SETTINGS):
        parse_html(render_page(translator, page, FORUM_SETTINGS))
        assert len(rows) <= 10
        assert max(map(len, rows)) <= 6
        if page.offset_minutes is None:  # country names may be truncated, as they have a flag
            check_labels(rows)
        buttons = list(chain.from_iterable(rows))
        assert len({button["text"] for button in buttons}) == len(buttons)
        for button in buttons:
            assert len(str(button["callback_data"])) <= 64
            action = callback_data.decode(str(button["callback_data"]))
            if isinstance(action, callback_data.RunCommand):
                assert action.text == "/gamenight"
            elif not isinstance(action, MenuPage):
                choices.add(action)
    counts = Counter(choice.setting for choice in choices)
    assert counts.keys() == set(Setting)
    assert counts[Setting.ZONE] == len(list_zones(JULY_MS)) + 1  # and UTC
    assert counts[Setting.NIGHT] == 8 * 24 + 1
    assert counts[Setting.UNIGNORE] == 40
