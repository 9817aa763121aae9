"""Handles button presses in the /settings menu.

Changes take effect immediately, but rate limits may delay the edit of the menu message.
"""

from functools import partial
from typing import Final

from telegram import CallbackQuery, MaybeInaccessibleMessage

from bot.telegram.buttons.callback_data import MenuAction
from bot.telegram.client.languages import read_language
from bot.telegram.client.rate_limiter import Priority
from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.client.toasts import Toast
from bot.texts.render import Renderer
from engine.game.days import DAY_MS
from engine.game.messages import Coverage, Reason, RejectedError, SettingsMenu
from engine.game.settings import OFF, Choice, MenuPage, Setting
from engine.service.admin.access import check_admin
from engine.service.admin.settings import change_setting, show_menu
from engine.service.core.context import Services
from engine.service.core.requests import Outcome, Request
from engine.service.play.rounds import catch_up

_MAX_AGE_MS: Final = DAY_MS
"""Age at which a settings menu expires, because the values it shows may be out of date."""
_NOTICEABLE_MS: Final = 1_500
"""If the menu edit will be delayed by more than this, the toast mentions the delay."""


class MenuPresses:
    """Handles navigation and setting changes in the /settings menu."""

    def __init__(self, services: Services, client: TelegramClient) -> None:
        self._services = services
        self._rate_limiter = client.rate_limiter
        self._admins = client.admins

    async def handle(self, query: CallbackQuery, request: Request, action: MenuAction) -> Toast:
        """Open a page or save a setting. The toast warns if the menu edit is rate-limited.

        Raises:
            RejectedError: If the sender is not an admin, the menu is over a day old, the setting
                isn't available in this chat, or the change is rejected.
        """
        menu = query.message
        assert menu is not None  # noqa: S101 - sanitize_update has checked it
        # Estimate the delay first, before our own edit counts against the chat rate limit.
        wait_ms = await self._rate_limiter.read_chat_wait_ms(request.location, Priority.MENU)
        await self._apply(request, menu, action)
        # Reload the language, because this button press may have changed it.
        renderer = Renderer(await read_language(self._services, query.from_user))
        strings = []
        if isinstance(action, Choice):
            strings += [renderer.text(key) for key in _list_confirmation_keys(request, action)]
        if wait_ms > _NOTICEABLE_MS:
            wait = renderer.render_duration(wait_ms)
            strings.append(renderer.text("toast_menu_waits", time=wait))
        return Toast(" ".join(strings))

    async def _apply(
        self, request: Request, menu: MaybeInaccessibleMessage, action: MenuAction
    ) -> Outcome:
        ask_if_admin = partial(self._admins.ask_if_admin, request)
        await check_admin(self._services, request, ask_if_admin)
        age_ms = self._services.clock.calendar_ms() - menu.date.timestamp() * 1_000
        is_offered = action.setting is None or action.setting.is_offered_at(request.location)
        if age_ms > _MAX_AGE_MS or not is_offered:
            raise RejectedError(Reason.STALE_MENU)
        if isinstance(action, MenuPage):
            return await show_menu(self._services, request, SettingsMenu(action, menu.message_id))
        if action.setting.is_pause:
            await catch_up(self._services, request)
        return await change_setting(self._services, request, action, menu.message_id)


def _list_confirmation_keys(request: Request, choice: Choice) -> list[str]:
    if not choice.setting.is_pause:
        return ["toast_saved"]
    if choice.value == OFF:
        return ["toast_resumed"]
    if not request.location.has_topics:
        return ["toast_paused"]
    coverage = Coverage.FORUM if choice.setting is Setting.PAUSE_ALL else Coverage.TOPIC
    return ["toast_paused", coverage]
