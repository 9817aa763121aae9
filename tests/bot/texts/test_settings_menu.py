"""The pages of the menu, and the time zones that it offers."""

from collections import Counter
from datetime import UTC, datetime
from itertools import chain

import pytest

from bot.telegram.buttons import callback_data
from bot.telegram.buttons.keyboards import Keyboard
from bot.telegram.buttons.menu_keyboards import build_menu_keyboard
from bot.texts.settings_menu import label_zones, render_page
from bot.texts.translations import TRANSLATIONS
from bot.texts.translator import Translator
from engine.game.model import Account, ChatLocation
from engine.game.nights import NightTime
from engine.game.settings import Choice, MenuPage, Setting
from engine.game.zones import list_zones
from engine.ids import ChatId, PlayerId, RoomId
from engine.service.admin.pause import PauseView
from engine.service.admin.settings import SettingsView
from engine.store.bans import IgnoredPlayer, hash_account
from engine.store.nights.schedules import Schedule
from engine.store.rooms import ChatSettings
from engine.store.rounds import RoundPlayer
from testbed.fake_telegram.text import parse_html
from tests.bot.texts.boards import MAX_LINE

JULY_MS = int(datetime(2027, 7, 1, tzinfo=UTC).timestamp()) * 1_000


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
    view = SettingsView(
        room_id=RoomId("ROM00000000001"),
        location=ChatLocation(-1, has_topics=True),
        now_ms=JULY_MS,
        pause=PauseView(by_operator=False, name="<Ana>", ends_ms=JULY_MS),
        time_zone="America/Detroit",
        chat=ChatSettings(
            ChatId("CHT00000000001"),
            "America/Detroit",
            digest_hour=9,
            default_size="normal",
            only_admins_start=True,
            only_thread_id=7,
            is_forum_paused=False,
        ),
        night=Schedule(ChatId("CHT00000000001"), -1, 0, NightTime(6, 20), "UTC", 0, 0),
        ignored=tuple(IgnoredPlayer(hash_account(number), f"T{number}") for number in range(40)),
        players=(RoundPlayer(PlayerId("PLR00000000001"), Account(1, "Ben"), 3),),
    )
    pages = [MenuPage()]
    choices = set()
    for page in pages:
        parse_html(render_page(translator, page, view))
        rows = build_menu_keyboard(translator, page, view)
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
            elif isinstance(action, Choice):
                choices.add(action)
            elif action not in pages:
                pages.append(action)
    counts = Counter(choice.setting for choice in choices)
    assert counts.keys() == set(Setting)
    assert counts[Setting.ZONE] == len(list_zones(JULY_MS)) + 1  # and UTC
    assert counts[Setting.NIGHT] == 8 * 24 + 1
    assert counts[Setting.UNIGNORE] == 40
