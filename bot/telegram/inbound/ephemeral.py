"""Sends ephemeral answers, which only one member of a group sees.

Telegram accepts an answer for 15 seconds and may drop it if the player is offline, so these answers
bypass the outbox.
"""

import asyncio
import time
from typing import Final

import structlog
from telegram import Bot, Message
from telegram.constants import ParseMode
from telegram.error import RetryAfter, TelegramError
from telegram.ext.filters import MessageFilter

from bot.telegram.api import retry_after_s
from bot.telegram.rate_limiter import RateLimiter
from engine.game.model import ChatLocation

_MAX_WAIT_S: Final = 12

_log = structlog.get_logger(__name__)


class EphemeralFilter(MessageFilter):
    """Matches ephemeral messages. Their fields are newer than the library."""

    def filter(self, message: Message) -> bool:
        return "ephemeral_message_id" in message.api_kwargs


class EphemeralAnswers:
    """Answers ephemeral commands as soon as the chat's rate limit allows."""

    def __init__(self, bot: Bot, rate_limiter: RateLimiter) -> None:
        self._bot = bot
        self._rate_limiter = rate_limiter
        self._newest: dict[tuple[int, int], int] = {}
        """The ID of the newest unanswered command, by chat ID and account ID."""

    async def send(
        self, location: ChatLocation, account_ref: int, command: Message, html: str
    ) -> None:
        """Answer a command. A newer command from the same player cancels a waiting answer."""
        player = (location.chat_ref, account_ref)
        command_id = command.api_kwargs["ephemeral_message_id"]
        self._newest[player] = command_id
        latest_s = time.monotonic() + _MAX_WAIT_S
        while self._newest.get(player) == command_id:
            wait_ms = await self._try_to_send(location, account_ref, command_id, html)
            if not wait_ms or time.monotonic() > latest_s:
                break
            await asyncio.sleep(wait_ms / 1_000)
        if self._newest.get(player) == command_id:
            del self._newest[player]

    async def _try_to_send(
        self, location: ChatLocation, account_ref: int, command_id: int, html: str
    ) -> int:
        """Return 0 when done, or the milliseconds to wait before retrying."""
        wait_ms = await self._rate_limiter.reserve_call(location, goes_first=False)
        if wait_ms:
            return wait_ms
        try:
            await self._bot.send_message(
                location.chat_ref,
                html,
                parse_mode=ParseMode.HTML,
                message_thread_id=location.thread or None,
                api_kwargs={
                    "ephemeral_message_parameters": {"receiver_user_id": account_ref},
                    "reply_parameters": {"ephemeral_message_id": command_id},
                },
            )
        except RetryAfter as error:
            wait_ms = int(retry_after_s(error) * 1_000)
            await self._rate_limiter.pause_chat(location, wait_ms)
        except TelegramError as error:
            _log.warning("ephemeral_answer_failed", chat=location.chat_ref, error=error.message)
        finally:
            await self._rate_limiter.end_call(location)
        return wait_ms
