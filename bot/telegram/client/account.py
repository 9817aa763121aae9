"""Logs the bot in at startup, and sets its privacy mode."""

import asyncio
from typing import Final

import structlog
from telegram import Bot
from telegram.error import RetryAfter, TelegramError
from tenacity import retry_if_exception, stop_before_delay

from bot.settings import Settings
from bot.telegram.client.reachability import is_network_failure
from bot.telegram.client.retries import attempt_call, retry_telegram

_MAX_SETUP_S: Final = 15
READ_GROUPS: Final = "to read typed guesses in groups, send /setprivacy to @BotFather"
STOP_READING_GROUPS: Final = "to stop reading groups, send /setprivacy to @BotFather, then Enable"

_log = structlog.get_logger(__name__)


async def initialize_bot(bot: Bot, stop: asyncio.Event) -> bool:
    """Retry ``getMe`` until it succeeds. Return False if ``stop`` is set first.

    Raises:
        UnknownTokenError: If Telegram rejects the token.
    """
    todo = "retrying; check the network, the proxy settings and CODEMOJEX_TELEGRAM_API"
    retry = retry_telegram("telegram_unavailable", stop, todo=todo)
    return await retry(attempt_call, bot.initialize, stop)


async def configure_account(bot: Bot, settings: Settings, stop: asyncio.Event) -> None:
    """Set the bot's privacy mode according to ``read_groups``.

    The game works without this setting, so temporary errors are retried only for 15 seconds.
    """
    switches = {"can_read_all_group_messages": settings.read_groups}

    async def configure() -> None:
        is_applied = bool(bot.can_read_all_group_messages) == settings.read_groups
        if is_applied or stop.is_set():
            return
        await bot.do_api_request("setMySettings", switches)  # not yet in python-telegram-bot
        await bot.get_me()  # refresh the cached bot properties

    retry = retry_telegram("telegram_unavailable", stop).copy(
        retry=retry_if_exception(_is_temporary), stop=stop_before_delay(_MAX_SETUP_S), reraise=True
    )
    try:
        await retry(configure)
    except TelegramError as error:  # the method is unsupported in Bot API 10.4 and older
        todo = READ_GROUPS if settings.read_groups else STOP_READING_GROUPS
        _log.warning("bot_settings_unchanged", error=error.message, todo=todo)
    if bot.can_read_all_group_messages:
        note = "the bot receives all group messages, but stores only guesses and commands"
        _log.info("groups_are_read", note=note)


def _is_temporary(error: BaseException) -> bool:
    """Return whether the error is a rate limit or network failure, and so worth retrying."""
    return isinstance(error, RetryAfter) or is_network_failure(error)
