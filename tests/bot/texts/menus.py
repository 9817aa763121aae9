"""Sample settings, and a walk through the menu that shows them."""

from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import chain
from typing import Final

from bot.telegram.buttons import callback_data
from bot.telegram.buttons.keyboards import Keyboard
from bot.telegram.buttons.menu_keyboards import build_menu_keyboard
from bot.texts.translator import Translator
from engine.game.model import Account, ChatLocation
from engine.game.nights import NightTime
from engine.game.settings import MenuPage
from engine.ids import ChatId, PlayerId, RoomId
from engine.service.admin.pause import PauseView
from engine.service.admin.settings import SettingsView
from engine.store.bans import IgnoredPlayer, hash_account
from engine.store.nights.schedules import Schedule
from engine.store.rooms import ChatSettings
from engine.store.rounds import RoundPlayer

JULY_MS: Final = int(datetime(2027, 7, 1, tzinfo=UTC).timestamp()) * 1_000
FORUM_SETTINGS: Final = SettingsView(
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


def walk_menu(translator: Translator, view: SettingsView) -> Iterator[tuple[MenuPage, Keyboard]]:
    """Yield each page that buttons lead to from the main page, with its keyboard."""
    pages = [MenuPage()]
    for page in pages:
        rows = build_menu_keyboard(translator, page, view)
        yield page, rows
        for button in chain.from_iterable(rows):
            action = callback_data.decode(button["callback_data"])
            if isinstance(action, MenuPage) and action not in pages:
                pages.append(action)
