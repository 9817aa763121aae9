"""Decides a player's language, for typed messages, buttons and the Mini App alike."""

from bot.texts.translations import find_language
from engine.service.admin.languages import read_chosen_languages
from engine.service.core.context import Services


def choose_language(chosen: str | None, app_language: str | None) -> str:
    """Prefer the player's choice in /settings to the language tag of their Telegram app."""
    return find_language(chosen or app_language)


async def read_player_language(
    services: Services, account_ref: int, app_language: str | None
) -> str:
    (chosen,) = await read_chosen_languages(services, [account_ref])
    return choose_language(chosen, app_language)
