"""Publishes the command menus: https://core.telegram.org/bots/api#botcommandscope."""

from typing import Final

import structlog
from telegram import Bot, BotCommand, BotCommandScope
from telegram.error import TelegramError

from bot.commands import Menu, Query, list_commands
from bot.texts.render import Renderer
from bot.texts.translations import ENGLISH, TRANSLATIONS

_COMMANDS_BY_SCOPE: Final = {
    BotCommandScope.DEFAULT: list_commands(Menu.PLAYERS),
    BotCommandScope.ALL_PRIVATE_CHATS: list_commands(Menu.PLAYERS, Menu.ADMINS, Menu.PRIVATE),
    BotCommandScope.ALL_CHAT_ADMINISTRATORS: list_commands(Menu.PLAYERS, Menu.ADMINS),
}

_log = structlog.get_logger(__name__)


async def publish_commands(bot: Bot) -> None:
    """Set the menus in every language. A failure is only logged: commands work without a menu."""
    try:
        for language in TRANSLATIONS:
            await _publish_commands_in(bot, language)
    except TelegramError as error:
        _log.warning("commands_unpublished", error=error.message)


async def _publish_commands_in(bot: Bot, language: str) -> None:
    language_code = ""  # English is the fallback for all other languages
    if language != ENGLISH:
        language_code = language.partition("-")[0]  # Telegram takes no region
    for scope, commands in _COMMANDS_BY_SCOPE.items():
        is_for_groups = scope != BotCommandScope.ALL_PRIVATE_CHATS
        menu = []
        for command in commands:
            description = Renderer(language).text(f"command_{command.name}")
            is_ephemeral = is_for_groups and isinstance(command, Query) and command.ephemeral
            newer_fields = {"is_ephemeral": is_ephemeral}
            menu.append(BotCommand(command.name, description, api_kwargs=newer_fields))
        await bot.set_my_commands(menu, BotCommandScope(scope), language_code)
