"""Publishes the bot's command menus and descriptions, in every language.

https://core.telegram.org/bots/api#botcommandscope
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog
from telegram import Bot, BotCommand, BotCommandScope
from telegram.error import BadRequest, Forbidden

from bot.commands import Command, Menu, Query, list_commands
from bot.telegram.api import retry_telegram
from bot.texts.translations import ENGLISH, TRANSLATIONS

_COMMANDS_BY_SCOPE: Final[dict[str, list[Command | Query]]] = {
    BotCommandScope.DEFAULT: list_commands(Menu.PLAYERS),
    BotCommandScope.ALL_PRIVATE_CHATS: list_commands(Menu.PLAYERS, Menu.ADMINS, Menu.PRIVATE),
    BotCommandScope.ALL_CHAT_ADMINISTRATORS: list_commands(Menu.PLAYERS, Menu.ADMINS),
}

_log = structlog.get_logger(__name__)


class BotProfile:
    """Sends only what differs from Telegram's copy, so a retry continues where it failed."""

    def __init__(self, bot: Bot) -> None:
        self._bot = bot

    async def run(self, stop: asyncio.Event) -> None:
        """Publish in the background until ``stop``: commands work without a menu."""
        async with asyncio.TaskGroup() as group:
            retry = retry_telegram("profile_unpublished", asyncio.Event())
            publishing: asyncio.Task[None] = group.create_task(retry(self.publish))
            await stop.wait()
            publishing.cancel()

    async def publish(self) -> None:
        bot = self._bot
        try:
            for language in TRANSLATIONS:
                await self._publish_commands(language)
            await _publish_text("description", self._get_description, bot.set_my_description)
            await _publish_text(
                "short_description", self._get_short_description, bot.set_my_short_description
            )
        except (BadRequest, Forbidden) as error:  # a retry would be refused too
            _log.warning("profile_refused", error=error.message)

    async def _publish_commands(self, language: str) -> None:
        language_code = _to_language_code(language)
        for scope_type in _COMMANDS_BY_SCOPE:
            scope = BotCommandScope(scope_type)
            menu = _build_menu(scope_type, language)
            published = await self._bot.get_my_commands(scope, language_code)
            # ``BotCommand.__eq__`` would miss options that an earlier version has published.
            if [each.to_dict() for each in published] != [each.to_dict() for each in menu]:
                await self._bot.set_my_commands(menu, scope, language_code)

    async def _get_description(self, language_code: str) -> str:
        return (await self._bot.get_my_description(language_code)).description

    async def _get_short_description(self, language_code: str) -> str:
        return (await self._bot.get_my_short_description(language_code)).short_description


def _build_menu(scope: str, language: str) -> list[BotCommand]:
    sentences = TRANSLATIONS[language]
    names = [command.name for command in _COMMANDS_BY_SCOPE[scope]]
    return [BotCommand(name, sentences[f"command_{name}"]) for name in names]


async def _publish_text(
    key: str,
    read: Callable[[str], Awaitable[str]],
    write: Callable[[str, str], Awaitable[bool]],
) -> None:
    """Set a description where the owner has written none.

    If the owner wrote the default description, remove our translations: they would hide it.
    """
    english = TRANSLATIONS[ENGLISH][key]
    default = await read("")
    has_own_default = default not in {"", english}
    for language, sentences in TRANSLATIONS.items():
        language_code = _to_language_code(language)
        published = await read(language_code)
        if has_own_default:
            if published == sentences[key]:
                await write("", language_code)
        elif published in {"", english} and published != sentences[key]:
            await write(sentences[key], language_code)


def _to_language_code(language: str) -> str:
    """English is the default for all other languages. Telegram takes no region."""
    return "" if language == ENGLISH else language.partition("-")[0]
