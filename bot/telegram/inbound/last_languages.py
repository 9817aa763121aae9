"""Fills in the language of updates that have none: https://core.telegram.org/bots/api#user."""

from functools import partial

from cachetools import TTLCache

from bot.telegram.client.api import Json
from engine.batcher import Batcher
from engine.service.admin.languages import read_private_languages
from engine.service.core.context import Services


class LastLanguages:
    """Caches each account's last language. After a restart, it reads that of the private chat."""

    def __init__(self, services: Services) -> None:
        self._read_private = Batcher(partial(read_private_languages, services), limit=500)
        self._languages = TTLCache[int, str](maxsize=10_000, ttl=3_600)

    async def fill_in(self, update: Json) -> None:
        """Remember the sender's ``language_code``, or add it to an update whose answer needs it."""
        match update:
            case {"callback_query": {"from": sender}}:
                is_needed = True
            case {"message": {"from": sender} as message}:
                is_needed = message["chat"]["id"] == sender["id"]  # in a private chat
            case _:
                return
        if "language_code" in sender:
            self._languages[sender["id"]] = sender["language_code"]
        elif is_needed:
            sender["language_code"] = await self._read_language(sender["id"])

    async def _read_language(self, account_ref: int) -> str:
        """Return an account's last language, or an empty string if it is unknown."""
        language = self._languages.get(account_ref)
        if language is None:
            language = await self._read_private(account_ref) or ""
            self._languages[account_ref] = language
        return language
