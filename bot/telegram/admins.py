"""Caches the admins of chats, so that members cannot trigger Bot API calls without a bound."""

import asyncio
import time
from typing import Final

import structlog
from cachetools import TTLCache
from telegram import Bot
from telegram.error import RetryAfter

from bot.telegram.api import retry_after_s
from engine.retries import summarize_error
from engine.service.core.requests import Request

_FRESH_S: Final = 60
_RETRY_S: Final = 5
_STALE_S: Final = 600
"""How long a list stays in use while Telegram fails to send a newer one."""
_MAX_CHATS: Final = 10_000

_log = structlog.get_logger(__name__)


class ChatAdmins:
    """Asks Telegram for a chat's admins once a minute at most. Concurrent callers share a call."""

    def __init__(self, bot: Bot) -> None:
        self._bot = bot
        self._admins = TTLCache[int, frozenset[int]](_MAX_CHATS, _STALE_S)
        self._calls = TTLCache[int, asyncio.Task[float]](_MAX_CHATS, _STALE_S)

    async def ask_if_admin(self, request: Request) -> bool | None:
        """Return whether the sender is an admin of the chat, or None if Telegram can't say."""
        if request.account is None:  # an anonymous admin, or a member who writes as a channel
            return not request.is_channel
        if request.location.is_private:
            return True
        admins = await self.fetch(request.location.chat_ref)
        if admins is None:
            return None
        return request.account.account_ref in admins

    async def fetch(self, chat_ref: int) -> frozenset[int] | None:
        """Return the account IDs of a group's admins, or None if Telegram can't say."""
        await asyncio.shield(self._refresh(chat_ref))
        return self._admins.get(chat_ref)

    def may_be_admin(self, chat_ref: int, sender_ref: int) -> bool:
        """Check the cached list without waiting, and refresh it in the background if it is due."""
        if sender_ref == chat_ref:  # an anonymous admin, or a private chat
            return True
        self._refresh(chat_ref)
        admins = self._admins.get(chat_ref)
        return admins is None or sender_ref in admins

    def _refresh(self, chat_ref: int) -> asyncio.Task[float]:
        """Start a call if one is due, and return the chat's latest call."""
        call = self._calls.get(chat_ref)
        if call is None or (call.done() and call.result() <= time.monotonic()):
            call = asyncio.create_task(self._call_telegram(chat_ref))
            self._calls[chat_ref] = call
        return call

    async def _call_telegram(self, chat_ref: int) -> float:
        """Cache a chat's admins. Return the monotonic time in seconds when the next call is due."""
        try:
            # Unlike getChatMember, this works in groups that hide their members.
            admins = await self._bot.get_chat_administrators(chat_ref)
        except Exception as error:  # noqa: BLE001 - the cached task would raise it in every caller
            _log.warning("admin_unknown", chat=chat_ref, error=summarize_error(error))
            wait_s = retry_after_s(error) if isinstance(error, RetryAfter) else _RETRY_S
            return time.monotonic() + wait_s
        self._admins[chat_ref] = frozenset(admin.user.id for admin in admins)
        return time.monotonic() + _FRESH_S
