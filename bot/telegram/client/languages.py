"""Resolves a player's language for text messages, button presses and the Mini App."""

from collections.abc import Iterable

from cachetools import TTLCache
from telegram import User

from bot.telegram.client.api import Json
from bot.texts.translations import find_language
from engine.service.admin.languages import read_chosen_languages, read_private_languages
from engine.service.core.context import Services


def choose_language(chosen: str | None, app_language: str | None) -> str:
    """Return the language selected in /settings, falling back to the Telegram app language."""
    return find_language(chosen or app_language)


async def read_player_language(
    services: Services, tg_user_id: int, app_language: str | None
) -> str:
    """Load the player's language setting, falling back to their Telegram app language."""
    (chosen,) = await read_chosen_languages(services, [tg_user_id])
    return choose_language(chosen, app_language)


async def read_language(services: Services, user: User | None) -> str:
    """Like ``read_player_language``, but return the default language if ``user`` is None."""
    if user is None:
        return find_language(None)
    return await read_player_language(services, user.id, user.language_code)


class LastLanguages:
    """Caches the last known language of each user, for updates that lack ``language_code``.

    On a cache miss, the language of the user's private chat is read from the database.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._languages = TTLCache[int, str](maxsize=10_000, ttl=3_600)

    async def fill_in(self, updates: Iterable[Json]) -> None:
        """Cache the ``language_code`` of each sender, or fill it in if Telegram omitted it."""
        incomplete = []
        for update in updates:
            match update:
                case {"callback_query": {"from": sender}}:
                    is_needed = True
                case {"message": {"from": sender} as message}:
                    is_needed = message["chat"]["id"] == sender["id"]  # in a private chat
                case _:
                    continue
            if "language_code" in sender:
                self._languages[sender["id"]] = sender["language_code"]
            elif is_needed:
                incomplete.append(sender)
        unknown_ids = {each["id"] for each in incomplete if each["id"] not in self._languages}
        if unknown_ids:
            self._languages.update(await read_private_languages(self._services, unknown_ids))
        for sender in incomplete:
            sender["language_code"] = self._languages.get(sender["id"], "")
