"""Caches the admins of chats, so that members cannot trigger Bot API calls without a bound."""

import asyncio
import json
import time
from typing import Final, NamedTuple

import structlog
from cachetools import TTLCache
from telegram import Bot
from telegram.error import RetryAfter

from bot.telegram.api import retry_after_s
from engine import redis_keys, retries
from engine.service.core.context import Services
from engine.service.core.requests import Request

_FRESH_S: Final = 60
_RETRY_S: Final = 5
_STALE_S: Final = 600
"""How long a list stays in use while Telegram fails to send a newer one."""
_MAX_CHATS: Final = 10_000

_log = structlog.get_logger(__name__)


class _AdminList(NamedTuple):
    account_refs: frozenset[int]
    asked_ms: int


class ChatAdmins:
    """Asks Telegram for a chat's admins once a minute at most. Concurrent callers share a call.

    Each process has its own lists, but only one process handles the update about a promotion, a
    demotion or a departure. It stores the change in Redis, where it overrides all older lists.
    """

    def __init__(self, services: Services, bot: Bot) -> None:
        self._services = services
        self._bot = bot
        self._lists = TTLCache[int, _AdminList](_MAX_CHATS, _STALE_S)
        self._calls = TTLCache[int, asyncio.Task[float]](_MAX_CHATS, _STALE_S)

    async def ask_if_admin(self, request: Request) -> bool | None:
        """Return whether the sender is an admin of the chat, or None if Telegram can't say."""
        if request.account is None:  # an anonymous admin, or a member who writes as a channel
            return not request.is_channel
        if request.location.is_private:
            return True
        return await self.is_admin(request.location.chat_ref, request.account.account_ref)

    async def is_admin(self, chat_ref: int, sender_ref: int) -> bool | None:
        """Fetch the chat's admins if that is due. Return None if Telegram can't say."""
        if sender_ref == chat_ref:  # an anonymous admin, or a private chat
            return True
        await asyncio.shield(self._refresh(chat_ref))
        return await self._look_up(chat_ref, sender_ref)

    async def may_be_admin(self, chat_ref: int, sender_ref: int) -> bool:
        """Answer without waiting for Telegram. A list that is due is fetched in the background."""
        if sender_ref == chat_ref:
            return True
        self._refresh(chat_ref)
        return await self._look_up(chat_ref, sender_ref) is not False

    async def record_change(self, chat_ref: int, account_ref: int, *, is_admin: bool) -> None:
        change = json.dumps([self._services.clock.now_ms(), is_admin])
        key = redis_keys.admin_change(chat_ref, account_ref)
        await self._services.redis.set(key, change, ex=_STALE_S)

    async def _look_up(self, chat_ref: int, account_ref: int) -> bool | None:
        admins = self._lists.get(chat_ref)
        change = await self._services.redis.get(redis_keys.admin_change(chat_ref, account_ref))
        if change is not None:
            changed_ms, is_admin = json.loads(change)
            if admins is None or changed_ms >= admins.asked_ms:
                return bool(is_admin)
        if admins is None:
            return None
        return account_ref in admins.account_refs

    def _refresh(self, chat_ref: int) -> asyncio.Task[float]:
        """Start a call if one is due, and return the chat's latest call."""
        call = self._calls.get(chat_ref)
        if call is None or (call.done() and call.result() <= time.monotonic()):
            call = asyncio.create_task(self._call_telegram(chat_ref))
            self._calls[chat_ref] = call
        return call

    async def _call_telegram(self, chat_ref: int) -> float:
        """Cache a chat's admins. Return the monotonic time in seconds when the next call is due."""
        asked_ms = self._services.clock.now_ms()
        try:
            # Unlike getChatMember, this works in groups that hide their members.
            admins = await self._bot.get_chat_administrators(chat_ref)
        except Exception as error:  # noqa: BLE001 - the cached task would raise it in every caller
            _log.warning("admin_unknown", chat=chat_ref, error=retries.summarize_error(error))
            wait_s = retry_after_s(error) if isinstance(error, RetryAfter) else _RETRY_S
            return time.monotonic() + wait_s
        account_refs = frozenset(admin.user.id for admin in admins)
        self._lists[chat_ref] = _AdminList(account_refs, asked_ms)
        return time.monotonic() + _FRESH_S
